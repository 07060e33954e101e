package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// limits returns the cluster's limits and its kept borders.
func (s *site) limits() (text string) {
	for _, info := range must(s.info.ListLimits(s.t.Context(), &pb.ListLimitsRequest{WithoutUse: true})).Limits {
		l := api.ToLimit(info.Limit)
		text += fmt.Sprintf("%v %d %d; ", l.Target, l.Keys, l.Rate)
	}
	text += "borders"
	for _, info := range must(s.info.ListShards(s.t.Context(), &pb.ListShardsRequest{})).Shards[2:] {
		if !info.Descriptor_.Mergeable {
			text += " " + string(info.Descriptor_.Start[1:])
		}
	}
	return text
}

// The limits change while the backup runs, after its listing of the shards. One prefix is far above its quota.
func TestLimitsAreRestored(t *testing.T) {
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.Config{})
	source.fill("a/", 50)
	must(source.admin.SetLimit(ctx, &pb.SetLimitRequest{User: "gone", Rate: new(uint64(1))}))
	source.startBackup()
	must(source.admin.SetLimit(ctx, &pb.SetLimitRequest{Prefix: []byte("a/"), Keys: new(uint64(5))}))
	must(source.admin.SetLimit(ctx, &pb.SetLimitRequest{User: "ann", Rate: new(uint64(7))}))
	must(source.admin.RemoveLimit(ctx, &pb.RemoveLimitRequest{User: "gone"}))
	source.awaitBackup()

	for name, c := range map[string]struct {
		version       clusterversion.Version
		restored      int
		want, warning string
	}{
		"a cluster with limits of its own": {0, 1, `prefix "a/" 5 0; user "ann" 0 9; borders a/ a0`, `the limit of user "ann" is left out`},
		"a cluster that is not finalized":  {clusterversion.V6, 0, "borders", "leaving out 2 limits: a limit needs cluster version 7"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			target := newSite(t, clustertest.Config{Version: c.version})
			if c.version == 0 {
				must(target.admin.SetLimit(ctx, &pb.SetLimitRequest{User: "ann", Rate: new(uint64(9))}))
			}
			var warnings []string
			cfg := target.from(source.files, repository.Goal{})
			cfg.Warn = func(text string) { warnings = append(warnings, text) }
			if result := must(Everything(ctx, cfg, EverythingOptions{})); result.Limits != c.restored {
				t.Errorf("%+v", result)
			}
			target.expectKeys(source.scan("", 0))
			// A backup whose watch stalls lists the shards again. Then it has the borders also without the limits.
			if got := target.limits(); got != c.want && got != c.want+" a/ a0" {
				t.Errorf("got %s\nwant %s", got, c.want)
			}
			if !slices.ContainsFunc(warnings, func(text string) bool { return strings.Contains(text, c.warning) }) {
				t.Errorf("the warnings are %q", warnings)
			}
		})
	}
}

// The rows of a restore get no revision from the oracle, and this backup changes no limit. Nothing else is written.
func TestRestoredKeysCountForAQuota(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	source.fill("a/", 50)
	source.backUpOnce()
	must(target.admin.SetLimit(ctx, &pb.SetLimitRequest{Prefix: []byte("a/"), Keys: new(uint64(5))}))
	exactKeys := func() (keys uint64) {
		clustertest.Eventually(t, "the count is exact", func() error {
			use := must(target.info.ListLimits(ctx, &pb.ListLimitsRequest{})).Limits[0].Quota
			if keys = use.GetKeys(); !use.GetExact() {
				return fmt.Errorf("the use is %v", use)
			}
			return nil
		})
		return keys
	}
	exactKeys()
	must(Everything(ctx, target.from(source.files, repository.Goal{}), EverythingOptions{}))
	if keys := exactKeys(); keys != 50 {
		t.Errorf("the prefix has exactly %d keys", keys)
	}
}
