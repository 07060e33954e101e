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
		"no keys":         {},
		"one transaction": {keys: 3, revision: 2},
		"many keys":       {keys: shard.BatchOpsMax + 1, revision: 2},
		"deletes refused": {keys: 3, revision: 2, fault: func(w *world) { w.deleteErr = shard.ErrBusy }},
		"answer lost":     {keys: 3, lost: true, fault: func(w *world) { w.deleteErr, w.deleteAnyway = shard.ErrUndetermined, true }},
		"leader changed":  {keys: 3, lost: true, fault: func(w *world) { w.onDelete = func() { w.number++ } }},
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

func TestLeaseWaitsLongerForASlowShard(t *testing.T) {
	all, m, x := shard.UserSpan(), shard.UserKey([]byte("m")), shard.UserKey([]byte("x"))
	for name, c := range map[string]struct {
		slowEnd            []byte
		slowFor, silentFor time.Duration
		want               []int
	}{
		"slow":                   {all.End, slowWaitMax - time.Second, 0, []int{6}},
		"stuck":                  {all.End, slowWaitMax + time.Second, 0, []int{3, 3}},
		"slow, then an election": {all.End, 20 * time.Second, gapWaitMax - time.Second, []int{6}},
		"slow, then an outage":   {all.End, 20 * time.Second, gapWaitMax + time.Second, []int{3, 3}},
		"slow beside an outage":  {x, gapWaitMax + time.Second, 0, []int{3, 3}},
	} {
		w := newWorld(0)
		for id := range shard.LeaseID(2) { // the first wait does not count towards the second
			w.attach(id+1, 6, "az")
			w.deletes, w.answering.End, w.slow = nil, m, []shard.Span{{Start: m, End: c.slowEnd}}
			w.ask(shard.KindRevoke, id+1)
			w.Advance(c.slowFor)
			w.slow = nil
			w.Advance(c.silentFor)
			w.answering = all
			w.Advance(time.Second)
			if !slices.Equal(w.deletes, c.want) || w.Stats().Leases != 0 {
				t.Errorf("%s: deletes of %v keys, %+v", name, w.deletes, w.Stats())
			}
		}
	}
}

func TestLeaseEndsAtOneRevisionAfterALongElection(t *testing.T) {
	all, m := shard.UserSpan(), shard.UserKey([]byte("m"))
	for _, c := range []struct {
		electionTimeout, silence time.Duration
		want                     []int
	}{
		{time.Second, gapWaitMax + time.Second, []int{3, 3}},
		{10 * time.Second, 12 * time.Second, []int{6}},
		{10 * time.Second, 27 * time.Second, []int{3, 3}},
		{50 * time.Second, 102 * time.Second, []int{6}}, // two failovers take longer than slowWaitMax
	} {
		w := newWorld(0)
		w.cfg.ElectionTimeout = func() time.Duration { return c.electionTimeout }
		w.attach(1, 6, "az")
		w.answering.End = m
		w.ask(shard.KindRevoke, 1)
		w.Advance(c.silence)
		w.answering = all
		if w.Advance(time.Second); !slices.Equal(w.deletes, c.want) {
			t.Errorf("%+v: deletes of %v keys", c, w.deletes)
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

func TestLargeLeaseEndsAtOneRevision(t *testing.T) {
	for _, answerLost := range []bool{false, true} {
		w := newWorld(0)
		w.pageKeys = 700
		w.attach(1, 3000, "az")
		w.attach(2, 1, "m")
		if answerLost {
			w.deleteErr = shard.ErrUndetermined
		}
		a := w.ask(shard.KindRevoke, 1)
		w.Advance(tickInterval)
		if w.deleteErr = nil; answerLost {
			a = w.serve(shard.Command{Kind: shard.KindRevoke, Retry: true, Leases: &shard.LeaseRequest{ID: 1}})
		}
		w.Advance(time.Second)
		if a.err != nil || a.RevisionLost != answerLost || !answerLost && a.Revision != 2 || !slices.Equal(w.deletes, []int{1}) || len(w.keys) != 1 {
			t.Errorf("%+v after deletes of %v operations; %d keys are left", a, w.deletes, len(w.keys))
		}
	}
}

func TestExtentCoversEveryKey(t *testing.T) {
	key := func(format string, args ...any) []byte { return shard.UserKey(fmt.Appendf(nil, format, args...)) }
	for _, shards := range []int{1, shard.TransactionShardsMax, shard.TransactionShardsMax + 1, 3 * extentRangesMax} {
		found := &page{closed: 7}
		for i := range shards {
			found.spans = append(found.spans, shard.Span{Start: key("%04d", i), End: key("%04d", i+1)})
			for j := range 3 {
				found.keys = append(found.keys, shard.LeasedKey{Lease: 1, Key: key("%04d/%d", i, j)})
			}
		}
		var e extent
		for keys := range slices.Chunk(found.keys, 5) {
			e.add(found, keys)
		}
		c := e.largeCommand(1)
		if err := c.Check(); err != nil || e.isLarge(shard.BatchOpsMax) != (len(found.keys) > shard.BatchOpsMax) ||
			len(c.Then) > extentRangesMax || shards <= extentRangesMax && len(c.Then) != shards {
			t.Errorf("%d shards: %d ranges, %v", shards, len(c.Then), err)
		}
		for _, k := range found.keys {
			if !slices.ContainsFunc(e.ranges, func(s shard.Span) bool { return s.Contains(k.Key) }) {
				t.Fatalf("%d shards: no range has %q", shards, k.Key)
			}
		}
	}
}

func TestLockDoesNotWaitForTheDeletesOfOtherLeases(t *testing.T) {
	const leases, lock = 80, 1 << 40
	for _, keys := range []int{10, 100} {
		w := newWorld(0)
		w.pageKeys, w.keyDelay = 500, 50*time.Millisecond
		for id := range shard.LeaseID(leases) {
			w.attach(id+1, keys, "a")
		}
		w.attach(lock, 1, "l")
		if w.Advance(time.Hour + 2*tickInterval); w.records[string(recordKey(lock))] != nil {
			t.Errorf("the lock waits behind leases with %d keys", keys)
		}
		if deleted := leases*keys - len(w.keys); deleted > 2*windowCost { // of the medium and the large lane
			t.Errorf("%d deletes are in flight", deleted)
		}
		if w.Advance(time.Minute); len(w.keys) > 0 || len(w.deletes) != leases+1 {
			t.Errorf("%d keys are left after %d batches", len(w.keys), len(w.deletes))
		}
	}
}
