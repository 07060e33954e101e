package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// confirmingOracle answers once the meta shard's replica has confirmed that it leads, as
// revision.Oracle does.
type confirmingOracle struct{ r *Replica }

func (c *confirmingOracle) Serve(_ shard.Command, done func(shard.Revisions, error)) {
	if err := c.r.ConfirmLeadershipFor(rollcall.Need{}, func(term uint64, err error) { done(shard.Revisions{Newest: shard.Revision(term)}, err) }); err != nil {
		done(shard.Revisions{}, err)
	}
}

// A request to allocate revisions is accepted however many reads wait, in the store and in the
// group: all writes of the cluster depend on it.
func TestAllocationsAreNotBoundedWithReads(t *testing.T) {
	oracle := new(confirmingOracle)
	h := newTestStore(t, func(c *Config) { c.ReadsMax, c.Oracle = 1, oracle })
	r, g := h.addShard(shard.MetaID, "\x01", "\x02")
	oracle.r = r
	waiting := h.send(target(shard.MetaID), get("\x01k"))
	if p := h.send(target(shard.MetaID), get("\x01k")).response(t); !errors.Is(p.Err, shard.ErrBusy) {
		t.Fatalf("the store accepts another read: %+v", p)
	}
	g.full = true
	allocation := h.send(target(shard.MetaID), shard.Command{Kind: shard.KindAllocate, Limit: 3})
	allocation.pending(t)
	g.confirm(nil)
	if p := allocation.response(t); p.Err != nil || p.Result.Revision != term || p.Result.Count != 3 {
		t.Errorf("%+v", p)
	}
	h.env.Drain()
	if p := waiting.response(t); p.Err != nil {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}
