package backup

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestSingleBackupsInAWriteOnceBucket(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	const lockedDays = 4
	for day := range lockedDays + 1 {
		files := h.files.Share()
		files.Intercept(func(_ context.Context, op locationtest.Operation) error {
			changes := op.Kind == locationtest.Put || op.Kind == locationtest.Delete
			if changes && day < lockedDays && slices.Contains(h.files.Names(op.Name), op.Name) {
				return location.ErrDenied
			}
			return nil
		})
		h.write(5)
		result, err := Run(h.ctx, h.config(once, func(cfg *Config) {
			cfg.Location, cfg.Keep = files, time.Nanosecond
		}))
		h.check(err)
		h.expect(string(result.Chain), h.read(result.Revision))
		report, err := must(repository.Open(h.ctx, h.files, nil)).Verify(h.ctx, repository.VerifyOptions{})
		if err != nil || len(report.Problems)+len(report.Notes) > 0 {
			t.Errorf("day %d: %+v, %v", day, report, err)
		}
	}
	if probes, chains := h.files.Names(repository.ProbePrefix), h.survey().Chains; len(probes) > 0 || len(chains) != 2 {
		t.Errorf("left are %d chains, and %q", len(chains), probes)
	}
}
