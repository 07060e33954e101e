package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// historyOf returns a history with some operations.
func historyOf(ops ...Op) *History {
	h := &History{}
	for i := range ops {
		o := ops[i]
		o.Shard = 2
		h.ops = append(h.ops, &o)
	}
	return h
}

func put(key, value string, rev shard.Revision, call, ret int64) Op {
	return Op{Kind: shard.KindPut, Key: key, Value: value, Revision: rev, Call: call, Return: ret, Outcome: done}
}

func del(key string, rev shard.Revision, call, ret int64) Op {
	return Op{Kind: shard.KindDelete, Key: key, Revision: rev, Call: call, Return: ret, Outcome: done}
}

func get(key, value string, rev shard.Revision, call, ret int64) Op {
	return Op{Kind: shard.KindGet, Key: key, Value: value, Found: rev != 0, Revision: rev, Call: call, Return: ret, Outcome: done}
}

func withOutcome(o Op, outcome Outcome) Op {
	o.Outcome = outcome
	if outcome != done {
		o.Revision = 0
	}
	return o
}

func TestHistoryVerdicts(t *testing.T) {
	for _, c := range []struct {
		name string
		h    *History
		want string // part of the error; empty: accepted
	}{
		{"sequential", historyOf(put("a", "1", 1, 1, 2), get("a", "1", 1, 3, 4), del("a", 2, 5, 6), get("a", "", 0, 7, 8)), ""},
		{"lost write", historyOf(put("a", "1", 1, 1, 2), get("a", "", 0, 3, 4)), "not linearizable"},
		{"stale read", historyOf(put("a", "1", 1, 1, 2), put("a", "2", 2, 3, 4), get("a", "1", 1, 5, 6)), "not linearizable"},
		{"concurrent read may see either", historyOf(put("a", "1", 1, 1, 2), put("a", "2", 2, 3, 6), get("a", "1", 1, 4, 5)), ""},
		{"read goes back", historyOf(put("a", "1", 1, 1, 2), put("a", "2", 2, 3, 8), get("a", "2", 2, 4, 5), get("a", "1", 1, 6, 7)), "not linearizable"},
		{"deleted comes back", historyOf(put("a", "1", 1, 1, 2), del("a", 2, 3, 4), get("a", "1", 1, 5, 6)), "not linearizable"},
		{"undetermined write takes effect late", historyOf(withOutcome(put("a", "1", 0, 1, 2), undetermined), get("a", "", 0, 3, 4), get("a", "1", 5, 5, 6)), ""},
		{"undetermined write takes effect never", historyOf(withOutcome(put("a", "1", 0, 1, 2), undetermined), get("a", "", 0, 3, 4)), ""},
		{"undetermined write comes and goes", historyOf(withOutcome(put("a", "1", 0, 1, 2), undetermined), get("a", "1", 5, 3, 4), get("a", "", 0, 5, 6)), "not linearizable"},
		{"undetermined delete takes effect", historyOf(put("a", "1", 1, 1, 2), withOutcome(del("a", 0, 3, 4), undetermined), get("a", "1", 1, 5, 6), get("a", "", 0, 7, 8)), ""},
		{"refused write is seen", historyOf(withOutcome(put("a", "1", 0, 1, 2), refused), get("a", "1", 5, 3, 4)), "refused"},
		{"invented value", historyOf(get("a", "1", 5, 3, 4)), "never written"},
		{"failed read says nothing", historyOf(put("a", "1", 1, 1, 2), withOutcome(get("a", "", 0, 3, 4), refused)), ""},
		{"pending read says nothing", historyOf(put("a", "1", 1, 1, 2), withOutcome(get("a", "", 0, 3, 0), pending)), ""},
		{"write took effect twice", historyOf(put("a", "1", 1, 1, 2), get("a", "1", 4, 3, 4)), "two revisions"},
		{"revisions against real time", historyOf(put("a", "1", 5, 1, 2), put("b", "2", 4, 3, 4)), "real time"},
		{"equal revisions", historyOf(put("a", "1", 5, 1, 2), put("b", "2", 5, 3, 4)), "real time"},
		{"concurrent writes in any order", historyOf(put("a", "1", 5, 1, 4), put("b", "2", 4, 2, 3)), ""},
	} {
		t.Run(c.name, func(t *testing.T) { verdict(t, c.h.Check(time.Minute), c.want) })
	}
}

// Operations that waited while a process was paused may all take effect between two events.
func TestManyOverlappingWrites(t *testing.T) {
	h := historyOf(get("a", "", 0, 50, 51))
	for i := int64(0); i < 40; i++ {
		h.ops = append(h.ops, historyOf(put("a", fmt.Sprint(i), shard.Revision(100-i), 1+i, 53+i)).ops...)
	}
	verdict(t, h.Check(time.Minute), "")
}

// A read that found nothing belongs before a put that was called earlier. Many reads of that put overlap it.
func TestManyOverlappingReads(t *testing.T) {
	ops := []Op{put("a", "1", 1, 1, 300), get("a", "", 0, 100, 200)}
	for i := range int64(40) {
		ops = append(ops, get("a", "1", 1, 2+i, 201+i))
	}
	verdict(t, historyOf(ops...).Check(time.Minute), "")
	early, late := get("a", "1", 1, 50, 60), get("a", "1", 1, 402, 403)
	verdict(t, historyOf(append(ops, early)...).Check(time.Minute), "not linearizable (Illegal)")
	verdict(t, historyOf(append(ops, del("a", 2, 400, 401), late)...).Check(time.Minute), "no interval is left")
}

func TestClassify(t *testing.T) {
	for _, c := range []struct {
		err  error
		want Outcome
	}{
		{nil, done},
		{shard.ErrBusy, refused},
		{shard.ErrDropped, refused},
		{&shard.NotLeaderError{}, refused},
		{shard.ErrNoRevision, refused},
		{shard.ErrSpansShards, refused},
		{shard.ErrRangeTooWide, refused},
		{shard.ErrUndetermined, undetermined},
		{fmt.Errorf("%w: %w", shard.ErrUndetermined, shard.ErrSpansShards), undetermined},
		{&shard.InternalError{}, undetermined},
	} {
		if got := classify(c.err); got != c.want {
			t.Errorf("classify(%v) = %d, want %d", c.err, got, c.want)
		}
	}
}
