package lessor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

func (w *world) grantShared(ttl time.Duration) shard.LeaseID {
	c := shard.Command{Kind: shard.KindGrant, Op: sharedlease.Operation(ttl, 1), Leases: &shard.LeaseRequest{TTL: ttl}}
	return w.serve(c).Leases[0].ID
}

func TestKeysOfOneWriteEndTogether(t *testing.T) {
	const keys, writes = 3000, 100
	for _, keyBytes := range []int{10, shard.KeyBytesMax} { // the long ones do not fit in memory
		w := newWorld(0)
		w.pageKeys = 400
		id := w.grantShared(time.Minute)
		for i := range keys {
			key := shard.UserKey(fmt.Appendf(nil, "%-*.4d", keyBytes, i))
			w.keys = append(w.keys, shard.LeasedKey{Lease: id, Key: key, Revision: shard.Revision(1 + i*7%writes)})
		}
		w.onDelete = func() {
			var left [1 + writes]int
			for _, k := range w.keys {
				left[k.Revision]++
			}
			if i := slices.IndexFunc(left[:], func(n int) bool { return n != 0 && n != keys/writes }); i >= 0 {
				t.Errorf("%d keys of revision %d are left", left[i], i)
			}
		}
		if w.Advance(2 * time.Minute); len(w.keys) > 0 || len(w.deletes) < 3 || w.Stats().Leases > 0 {
			t.Errorf("%d keys are left after deletes of %v; %+v", len(w.keys), w.deletes, w.Stats())
		}
	}
}

func TestSharedKeysAreDividedByShard(t *testing.T) {
	var s sharedKeys
	for key, revision := range map[string]shard.Revision{"a": 1, "b": 2, "c": 3, "x": 2, "y": 4, "z": 4} {
		s.add([]shard.LeasedKey{{Lease: 1, Key: []byte(key), Revision: revision}})
	}
	got := ""
	for _, d := range s.deletions(&extent{count: 6}, []shard.Span{{Start: []byte("a")}, {Start: []byte("m")}}) {
		for _, o := range d.command().Then {
			got += string(o.Key)
		}
		got += " "
	}
	if got != "ac yz bx " {
		t.Error(got)
	}
}

func TestLeaseThatCannotEndInBatchesIsSwept(t *testing.T) {
	id := sharedlease.ID(sharedlease.Operation(time.Hour, 1), "")
	for name, c := range map[string]struct {
		op     shard.OpID
		writes int
	}{
		"granted by a restore":   {shard.OpID{Session: 1, Sequence: 1}, 100},
		"one write is too large": {sharedlease.Operation(time.Hour, 1), 1},
	} {
		w := newWorld(0)
		q := &shard.LeaseRequest{ID: id, TTL: time.Hour, Ownerless: true}
		w.serve(shard.Command{Kind: shard.KindGrant, Op: c.op, Leases: q})
		w.attach(id, 12_000, "a")
		for i := range w.keys {
			w.keys[i].Revision = shard.Revision(1 + i%c.writes)
		}
		if w.Advance(2 * time.Hour); len(w.keys) > 0 || !slices.Equal(w.deletes, []int{1}) {
			t.Errorf("%s: %d keys are left after deletes of %v", name, len(w.keys), w.deletes)
		}
	}
}
