package replica

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

func TestCommandNeedsItsClusterVersion(t *testing.T) {
	h := newTestStoreAt(t, clusterversion.Oldest)
	h.addShard(shard.MetaID, string(shard.SystemSpan().Start), string(shard.SystemSpan().End))
	c := shard.Command{Kind: shard.KindMayAttach, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{1}, User: "ann"}}
	err := h.send(target(shard.MetaID), c).response(t).Err
	if err == nil || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Errorf("before the finalization: %v", err)
	}
	if err := h.engine.RaiseMinimum(clusterversion.V15); err != nil {
		t.Fatal(err)
	}
	if err := h.send(target(shard.MetaID), c).response(t).Err; err != shard.ErrBusy {
		t.Errorf("during the finalization: %v", err)
	}
}
