package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// instantGroup is a group that applies nothing and answers at once.
type instantGroup struct{}

func (instantGroup) Propose(p *raftgroup.Proposal) error {
	p.Done(raftgroup.Result{Revision: 1}, nil)
	return nil
}
func (instantGroup) Read(raftgroup.ReadRequest) error                              { return nil }
func (instantGroup) ProposeMembership(uint64, shard.MembershipChange, func(error)) {}
func (instantGroup) Confirm(raftgroup.ReadRequest) error                           { return nil }
func (instantGroup) ApplyUpTo(raftgroup.Position)                                  {}
func (instantGroup) LastAppended() uint64                                          { return 0 }
func (instantGroup) ConfirmSettled(uint64, shard.Revision, func(shard.Revision))   {}
func (instantGroup) RunOnTurn(func(), func(error))                                 {}

// withSlowRequests runs a benchmark without and with the log of slow requests. No request is slow.
func withSlowRequests(b *testing.B, run func(*testing.B, *testStore)) {
	for _, threshold := range []time.Duration{0, time.Minute} {
		b.Run("slow="+threshold.String(), func(b *testing.B) {
			h := newTestStore(b)
			began := time.Now()
			h.store.slow.clock = func() time.Duration { return time.Since(began) } // as in production
			h.store.SetSlowRequests(threshold)
			run(b, h)
		})
	}
}

// BenchmarkExecutePut measures a write in this package, without its group.
func BenchmarkExecutePut(b *testing.B) { withSlowRequests(b, benchmarkExecutePut) }

func benchmarkExecutePut(b *testing.B, h *testStore) {
	r, _ := h.addShard(7, "\x02b", "\x02m")
	r.group = instantGroup{}
	q := request(target(7), put("\x02k234567890123456789012345678901", string(make([]byte, 256))))
	replied := 0
	reply := func(p shard.Response) {
		if p.Err != nil {
			b.Fatal(p.Err)
		}
		replied++
	}
	b.ReportAllocs()
	for b.Loop() {
		h.store.Execute(q, reply)
	}
	if replied < b.N {
		b.Fatalf("%d of %d", replied, b.N)
	}
}

// BenchmarkExecuteGet measures a get; 64 of them are confirmed at once.
func BenchmarkExecuteGet(b *testing.B) { withSlowRequests(b, benchmarkExecuteGet) }

func benchmarkExecuteGet(b *testing.B, h *testStore) {
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.write(g, "\x02k234567890123456789012345678901", string(make([]byte, 256)))
	q := request(target(7), get("\x02k234567890123456789012345678901"))
	reply := func(p shard.Response) {
		if !p.Result.Found {
			b.Fatal(p)
		}
	}
	b.ReportAllocs()
	for n := 1; b.Loop(); n++ {
		h.store.Execute(q, reply)
		if n%64 == 0 {
			g.confirm(nil)
			g.reads = g.reads[:0]
			h.env.Drain()
		}
	}
}

// BenchmarkApplyPut measures the application of a put, without the commit.
func BenchmarkApplyPut(b *testing.B) {
	h := newTestStore(b)
	_, g := h.addShard(7, "\x02b", "\x02m")
	c := put("\x02k234567890123456789012345678901", string(make([]byte, 256)))
	command := shard.AppendCommand(nil, &c)
	batch := h.engine.NewBatch()
	var op []byte
	b.ReportAllocs()
	for n := uint64(1); b.Loop(); n++ {
		op = append(machine.AppendHeader(op[:0], machine.Header{Revision: shard.Revision(n), EpochVersion: 2, HasPrevious: true}), command...)
		at := raftgroup.Position{Index: 10 + n, Term: term}
		if res, err := g.machine.Apply(batch, at, op); err != nil || res.Err != nil {
			b.Fatal(res.Err, err)
		}
		if n%64 == 0 {
			g.machine.EndApply(batch, at)
			batch.Close()
			g.machine.Published()
			batch = h.engine.NewBatch()
		}
	}
	batch.Close()
}
