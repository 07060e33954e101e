package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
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

	target := newSite(t, clustertest.Config{})
	must(target.admin.SetLimit(ctx, &pb.SetLimitRequest{User: "ann", Rate: new(uint64(9))}))
	var warnings []string
	cfg := target.from(source.files, repository.Goal{})
	cfg.Warn = func(text string) { warnings = append(warnings, text) }
	if result := must(Everything(ctx, cfg, EverythingOptions{})); result.Limits != 1 {
		t.Errorf("%+v", result)
	}
	target.expectKeys(source.scan("", 0))
	if got, want := target.limits(), `prefix "a/" 5 0; user "ann" 0 9; borders a/ a0`; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if !strings.Contains(strings.Join(warnings, "\n"), `the limit of user "ann" is left out`) {
		t.Errorf("the warnings are %q", warnings)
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
