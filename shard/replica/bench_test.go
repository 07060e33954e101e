package replica

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
	"github.com/kiloraft/kiloraft/shard/splitkey"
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
func (instantGroup) IsSettled(uint64) bool                                         { return false }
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

// BenchmarkLoad measures how a request is counted, without and with sampling, by one goroutine
// and by all processors at once.
func BenchmarkLoad(b *testing.B) {
	for _, sampled := range []bool{false, true} {
		h := newTestStore(b)
		r, _ := h.addShard(7, "\x02b", "\x02m")
		r.load.monitored.Store(true)
		name := "unsampled"
		if sampled {
			name = "sampled"
			r.load.sampler.Store(splitkey.NewSampler(1))
		}
		c := get("\x02k234567890123456789012345678901")
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r.load.read(&c, nil)
			}
		})
		b.Run(name+"/parallel", func(b *testing.B) {
			b.ReportAllocs()
			b.RunParallel(func(p *testing.PB) {
				for p.Next() {
					r.load.read(&c, nil)
				}
			})
		})
	}
}

// BenchmarkEvaluate measures the end of a window, every two seconds of each busy shard.
func BenchmarkEvaluate(b *testing.B) {
	h := newTestStore(b)
	h.store.SetSplitLoad(500)
	r, _ := h.addShard(7, "\x02b", "\x02m")
	h.serveGets(r, 15*time.Second, 1000, evenly)
	w := h.store.maintenance.loadMonitor.replicas[0]
	b.ReportAllocs()
	for b.Loop() {
		w.evaluate(500)
	}
	if w.splitKey == nil {
		b.Fatal(w.refusal)
	}
}

// BenchmarkMeasurement measures the time per key of 256 bytes.
func BenchmarkMeasurement(b *testing.B) {
	h := newTestStore(b)
	_, g := h.addShard(7, "\x02b", "\x02m")
	h.fill(g, 10_000, 256, "c")
	run, keys := &measurement{}, 0
	b.ReportAllocs()
	for b.Loop() {
		if run.next == nil {
			*run = measurement{next: []byte("\x02b")}
		}
		if err := run.readPart(h.store.openView(), []byte("\x02m")); err != nil {
			b.Fatal(err)
		}
		keys += run.part.Visited
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(keys), "ns/key")
}
