package driver

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// newInitialCluster returns a cluster that was asked for a number of shards, with the nodes that are there
// when it is founded.
func newInitialCluster(t *testing.T, nodes, users int) *cluster {
	w := newCluster(t, nodes, 1)
	ds, err := catalog.FoundingDescriptors(1, users)
	if err != nil {
		t.Fatal(err)
	}
	w.setShards(ds)
	w.setShardCounter()
	r := catalog.InitialShardsRecord(users)
	w.kv.Put(r.Key, r.Value)
	return w
}

func (w *cluster) initialShardsPending(users int) bool {
	return w.kv.Has(catalog.InitialShardsRecord(users).Key)
}

// checkDivided checks that user shards start exactly at the keys of a cluster with so many of them.
func (w *cluster) checkDivided(users int) {
	w.t.Helper()
	var starts [][]byte
	for _, s := range w.shards {
		if s.d.ID != shard.MetaID && !bytes.Equal(s.d.Span.Start, shard.UserSpan().Start) {
			starts = append(starts, s.d.Span.Start)
		}
	}
	slices.SortFunc(starts, bytes.Compare)
	if !slices.EqualFunc(starts, catalog.InitialKeys(users), bytes.Equal) {
		w.t.Errorf("shards start at %x", starts)
	}
}

func TestNewClusterIsSplitWhenItIsReplicated(t *testing.T) {
	cputest.Long(t)
	const users = 5000
	w := newInitialCluster(t, 1, users)
	if len(w.shards) != 1+catalog.FoundingShards {
		t.Fatalf("it begins with %d shards", len(w.shards))
	}
	w.newDriver().Start(1)
	w.env.Advance(time.Second)
	w.join(2)
	w.env.Advance(time.Second)
	w.join(3)
	w.until(20*time.Second, "all shards", func() bool { return !w.initialShardsPending(users) })
	w.checkDivided(users)
	if err := w.checkVoters(3); err != nil {
		t.Error(err)
	}
	if n := 4 * (1 + catalog.FoundingShards); w.changes != n {
		t.Errorf("%d changes of members instead of %d: children were replicated one by one", w.changes, n)
	}
	if leaders := w.leaders(); slices.Max(leaders) > users/3*11/10 {
		t.Errorf("leaders by node: %v", leaders)
	}
	splits := w.splits
	w.env.Advance(time.Minute)
	if w.splits != splits {
		t.Errorf("%d more splits", w.splits-splits)
	}
}

// A driver that takes over finds from the record and the shards what is left to do.
func TestInitialSplitsSurviveTheirDriver(t *testing.T) {
	const users = 3000
	w := newInitialCluster(t, 3, users)
	for term := uint64(1); w.initialShardsPending(users); term++ {
		if term > 100 {
			t.Fatal("the shards are never complete")
		}
		d := w.newDriver()
		d.Start(term)
		w.env.Advance(2500 * time.Millisecond)
		d.Stop(term)
	}
	w.checkDivided(users)
}

func TestSingleNodeIsSplitAfterAWhile(t *testing.T) {
	const users = 300
	w := newInitialCluster(t, 1, users)
	w.newDriver().Start(1)
	w.env.Advance(initialNodesWait - time.Second)
	if w.splits != 0 {
		t.Errorf("%d splits before other nodes could join", w.splits)
	}
	w.until(10*time.Second, "all shards", func() bool { return !w.initialShardsPending(users) })
	w.checkDivided(users)
}
