package lessor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// attach grants a lease with keys that begin with some letters in turn.
func (w *world) attach(id shard.LeaseID, keys int, letters string) {
	w.grant(id, time.Hour)
	for i := range keys {
		w.keys = append(w.keys, shard.LeasedKey{Lease: id, Key: shard.UserKey(fmt.Appendf(nil, "%c%v/%04d", letters[i%len(letters)], id, i))})
	}
	slices.SortFunc(w.keys, shard.LeasedKey.Compare)
}

func TestRevokeAnswersWithTheRevisionOfItsDeletes(t *testing.T) {
	for name, c := range map[string]struct {
		keys     int
		fault    func(w *world)
		revision shard.Revision
		lost     bool
	}{
		"no keys":          {},
		"one transaction":  {keys: 3, revision: 2},
		"two transactions": {keys: shard.BatchOpsMax + 1, revision: 3},
		"deletes refused":  {keys: 3, revision: 2, fault: func(w *world) { w.deleteErr = shard.ErrBusy }},
		"answer lost":      {keys: 3, lost: true, fault: func(w *world) { w.deleteErr, w.deleteAnyway = shard.ErrUndetermined, true }},
		"leader changed":   {keys: 3, lost: true, fault: func(w *world) { w.onDelete = func() { w.number++ } }},
	} {
		w := newWorld(0)
		w.attach(1, c.keys, "a")
		if c.fault != nil {
			c.fault(w)
		}
		a := w.ask(shard.KindRevoke, 1)
		w.Advance(tickInterval)
		if w.deleteErr = nil; a.err == shard.ErrUndetermined {
			a = w.serve(shard.Command{Kind: shard.KindRevoke, Retry: true, Leases: &shard.LeaseRequest{ID: 1}})
		}
		if w.Advance(time.Second); a.err != nil || a.Revision != c.revision || a.RevisionLost != c.lost {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestSmallLeaseWaitsForAShardWithoutALeader(t *testing.T) {
	for outage, want := range map[time.Duration][]int{4 * time.Second: {6}, time.Minute: {3, 3}} {
		w := newWorld(0)
		for id := range shard.LeaseID(2) { // the first outage does not count towards the second
			w.attach(id+1, 6, "az")
			w.deletes, w.answering = nil, shard.Span{Start: shard.UserSpan().Start, End: shard.UserKey([]byte("m"))}
			w.ask(shard.KindRevoke, id+1)
			w.Advance(outage)
			w.answering = shard.UserSpan()
			if w.Advance(time.Minute); !slices.Equal(w.deletes, want) || w.Stats().Leases != 0 {
				t.Errorf("after an outage of %v: deletes of %v keys, %+v", outage, w.deletes, w.Stats())
			}
		}
	}
}

func TestSmallLeasesEndAtOneRevisionWhereverPagesEnd(t *testing.T) {
	const leases, keys = 50, 10
	w := newWorld(0)
	w.pageKeys = 3 // as if the index had many stale entries
	for id := range shard.LeaseID(leases) {
		w.attach(id+1, keys, "a")
	}
	w.holdLaterPages = true
	for id := range shard.LeaseID(leases) {
		w.ask(shard.KindRevoke, id+1)
		w.Advance(10 * time.Millisecond)
	}
	w.holdLaterPages = false
	if w.Advance(time.Minute); !slices.Equal(w.deletes, slices.Repeat([]int{keys}, leases)) {
		t.Errorf("deletes of %v keys", w.deletes)
	}
}
