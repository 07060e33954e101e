package replica

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

func TestViewWithoutAMajority(t *testing.T) {
	var h *testStore
	var meta, idle, busy *Replica
	split := func(recorded shard.Revision) {
		idle.descriptor.Load().Epoch.Version++
		b := h.engine.NewBatch()
		b.PutClosedRevision(storage.ClosedRevision{Revision: recorded})
		if err := h.engine.Commit(b); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		change func()
		want   string
	}{
		"an idle shard":       {func() {}, "at 20:"},
		"an unresolved part":  {func() { busy.parts.Store(&[]*shard.Part{{Last: 15}}) }, "at 15:"},
		"a frozen shard":      {func() { busy.descriptor.Load().Merge.Phase = shard.MergeFrozen }, "at 20:"},
		"a recent last write": {func() { split(5) }, "at 5:"},
		"an old last write":   {func() { split(6) }, "no recent revision"},
		"no record":           {func() { split(0) }, "no recent revision"},
		"collected versions":  {func() { busy.gcThreshold.Store(21) }, "no recent revision"},
		"no meta shard":       {func() { h.store.replicas.remove(meta) }, "lacks the meta shard"},
		"no first shard":      {func() { h.store.replicas.remove(idle) }, "lacks a shard"},
		"no last shard":       {func() { h.store.replicas.remove(busy) }, "lacks a shard"},
		"a restore":           {func() { busy.restoring.Store(true) }, "restore has not filled"},
		"an installation":     {func() { busy.seq.beginWrite() }, "shard 3 is changing"},
		"a quarantine": {func() { h.store.cfg.Quarantine.Put(busy.descriptor.Load().Span, quarantine.Trusted+1) },
			"shard 3 is in quarantine"},
	} {
		h = newTestStore(t, func(cfg *Config) { cfg.Quarantine = new(quarantine.Set) })
		meta, _ = h.addShard(shard.MetaID, "\x01", "\x02")
		idle, _ = h.addShard(2, "\x02", "\x02m")
		busy, _ = h.addShard(3, "\x02m", "\x03")
		idle.lastRevision.Store(5)
		idle.closed.Keep(closedAt(20, 0))
		busy.lastRevision.Store(30)
		busy.closed.Keep(closedAt(10, 0))
		c.change()
		v, _, closed, err := h.store.LocalReader().OpenView()
		if err == nil {
			err = v.Close()
		}
		if got := fmt.Sprintf("at %d: %v", closed, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
	}
}

// silentRouter never answers.
type silentRouter struct{}

func (silentRouter) DoWith(shard.Command, router.Options, func(shard.Result, error)) (cancel func()) {
	return func() {}
}

func TestRecordSyncsTheOnlyReplica(t *testing.T) {
	h, r, g := newTestShard(t, func(cfg *Config) { cfg.Router = silentRouter{} })
	h.write(g, "\x02k", "v")
	d := r.descriptor.Load()
	d.Replicas = append(d.Replicas, shard.Replica{ID: 2, Node: 2, Role: shard.Voter})
	r.closed.Keep(closedAt(1000, 0))
	h.store.closed.Tick()
	h.env.Drain()
	if got, err := h.engine.ClosedRevision(); got.Revision != 1000 {
		t.Errorf("the record is %+v, %v", got, err)
	}
}
