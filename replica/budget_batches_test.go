package replica

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// tinyOps returns a batch of puts or gets whose keys begin with a prefix. Each number gives other keys.
func tinyOps(kind shard.Kind, prefix string, number, ops int) shard.Command {
	c := shard.Command{Kind: shard.KindBatch}
	for i := range ops {
		key := append([]byte(prefix), byte(number>>8), byte(number), byte(i>>8), byte(i))
		c.Then = append(c.Then, shard.BatchOp{Kind: kind, Key: key})
	}
	return c
}

// overTwoShards is tinyOps with one key in shard 7 of a transactionStore, and the others in shard 8.
func overTwoShards(kind shard.Kind, number, ops int) shard.Command {
	c := tinyOps(kind, "\x02n", number, ops)
	c.Then[0].Key[1] = 'c'
	return c
}

// sendUntilBusy returns the answers of the commands that the store has accepted before it refused one.
func (h *testStore) sendUntilBusy(id shard.ID, command func(number int) shard.Command) (accepted []*answer) {
	for number := range 1000 {
		a := h.send(target(id), command(number))
		if a.times > 0 && errors.Is(a.Err, shard.ErrBusy) {
			return accepted
		}
		accepted = append(accepted, a)
	}
	h.t.Fatal("the store refuses nothing")
	return nil
}

func liveHeapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one only moves what a sync.Pool holds
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// Nothing is applied, confirmed or allocated, as if the shards had no quorum. So no batch ends, and there is no sign of
// congestion that would stop the window's growth.
func TestBatchesThatWaitTakeNoMoreMemoryThanTheirBounds(t *testing.T) {
	const budgetBytes, ops = 2 << 20, 1000
	for name, command := range map[string]func(int) shard.Command{
		"puts over two shards": func(n int) shard.Command { return overTwoShards(shard.KindPut, n, ops) },
		"gets over two shards": func(n int) shard.Command { return overTwoShards(shard.KindGet, n, ops) },
		"puts":                 func(n int) shard.Command { return tinyOps(shard.KindPut, "\x02c", n, ops) },
		"gets":                 func(n int) shard.Command { return tinyOps(shard.KindGet, "\x02c", n, ops) },
		"short gets":           func(n int) shard.Command { return tinyOps(shard.KindGet, "\x02c", n, ops/4) },
		"puts whose compare is read": func(n int) shard.Command {
			c := tinyOps(shard.KindPut, "\x02c", n, ops)
			c.Compares = []shard.Compare{{Kind: shard.ComparePresent, Key: []byte("\x02d")}}
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTransactionStore(t, func(c *Config) { c.WriteBytesMax, c.ReadBytesMax = budgetBytes, budgetBytes })
			x.revisions.held = true
			before := liveHeapBytes()
			accepted := x.sendUntilBusy(7, command)
			x.env.Advance(4 * time.Second)
			most := budgetBytes + crossShardBurst*crossShardKeyBytes
			if kept := liveHeapBytes() - before; kept > most || len(accepted) < 10 {
				t.Errorf("%d batches keep %d bytes, and the bounds allow %d", len(accepted), kept, most)
			}
			runtime.KeepAlive(x)
		})
	}
}

// Batches that have used up their budget leave room for their own shares, and for small requests.
func TestBatchesOverSeveralShardsCompleteWhenTheBudgetIsFull(t *testing.T) {
	const budgetBytes, ops = 256 << 10, 200
	for _, kind := range []shard.Kind{shard.KindPut, shard.KindGet} {
		t.Run(kind.Name(), func(t *testing.T) {
			x := newTransactionStore(t, func(c *Config) { c.WriteBytesMax, c.ReadBytesMax = budgetBytes, budgetBytes })
			x.revisions.held = true
			accepted := x.sendUntilBusy(7, func(n int) shard.Command { return overTwoShards(kind, n, ops) })
			if len(accepted)*ops < 2*crossShardBurst {
				t.Fatalf("only %d batches were accepted, so few have waited", len(accepted))
			}
			value := string(make([]byte, budgetBytes/16))
			x.send(target(9), put("\x02r", value)).pending(t)
			x.revisions.held = false
			for len(x.revisions.allocations) > 0 {
				x.revisions.release(t)
			}
			for range 200 {
				x.env.Advance(time.Millisecond)
				x.settle()
			}
			for _, a := range accepted {
				if p := a.response(t); p.Err != nil || len(p.Result.Results) != ops {
					t.Fatalf("%d results: %v", len(p.Result.Results), p.Err)
				}
			}
			x.checkIdle()
		})
	}
}

// A write within one shard waits without its decoded command, so that a bulk load is not refused for it.
func TestAWaitingWriteIsChargedOnlyForItsEncoding(t *testing.T) {
	h, _, g := newTestShard(t)
	c := tinyOps(shard.KindPut, "\x02c", 0, 1000)
	h.send(target(7), c)
	if got, want := h.store.Stats().WriteBytes, len(request(target(7), c).Command); got > int64(want)+16 {
		t.Errorf("a write of %d bytes takes %d", want, got)
	}
	g.applyAll(t)
	h.env.Drain()
	h.checkIdle()
}

func TestPartsAreBoundedByTheirElements(t *testing.T) {
	h, r, _ := newTestShard(t)
	long := part(1)
	long.Then = tinyOps(shard.KindGet, "\x02c", 0, shard.BatchListMax).Then
	var parts []*shard.Part
	for p := shard.NewPart(&long, 1, true); len(parts) < partElementsMax/shard.BatchListMax; {
		if !r.admitsPart(p.Bytes(), long.Elements()) {
			t.Fatalf("a part is refused beside %d others", len(parts))
		}
		parts = append(parts, p)
		r.parts.Store(new(parts))
	}
	var a answer
	h.store.ExecuteTrusted(request(target(7), part(2, "\x02d")), a.take)
	if p := a.response(t); !errors.Is(p.Err, shard.ErrBusy) {
		t.Errorf("one more part: %v", p.Err)
	}
}
