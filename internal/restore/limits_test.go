package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/backup/repository"
	"github.com/kiloraft/kiloraft/internal/clustertest"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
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
		want, warning string
	}{
		"a cluster with limits of its own": {0, `prefix "a/" 5 0; user "ann" 0 9; borders a/ a0`, `the limit of user "ann" is left out`},
		"a cluster that is not finalized":  {clusterversion.V6, "borders", "leaving out 2 limits: a limit needs cluster version 7"},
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
			if result := must(Everything(ctx, cfg, EverythingOptions{})); result.Limits != 2 {
				t.Errorf("%+v", result)
			}
			target.expectKeys(source.scan("", 0))
			if got := target.limits(); got != c.want {
				t.Errorf("got %s\nwant %s", got, c.want)
			}
			if !slices.ContainsFunc(warnings, func(text string) bool { return strings.Contains(text, c.warning) }) {
				t.Errorf("the warnings are %q", warnings)
			}
		})
	}
}
