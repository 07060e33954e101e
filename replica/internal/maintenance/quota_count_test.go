package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func segment(start, end string, urgent bool) quota.Segment {
	return quota.Segment{Span: shard.Span{Start: []byte(start), End: []byte(end)}, Urgent: urgent}
}

// putKeys puts keys of 8 bytes with empty values. prefix has 2 bytes.
func (r *fakeReplica) putKeys(prefix string, keys int) {
	b := r.store.cfg.Engine.NewBatch()
	r.store.revisions.next++
	for i := range keys {
		b.PutVersion(fmt.Appendf(nil, "%s%06d", prefix, i), r.store.revisions.next, storage.VersionHeader{}, nil)
	}
	r.store.check(r.store.cfg.Engine.Commit(b))
	r.state.Versions, r.state.Bytes = r.state.Versions+uint64(keys), r.state.Bytes+8*uint64(keys)
}

// poll returns the tallies, and then lets some time pass.
func (h *testStore) poll(d time.Duration, segments ...quota.Segment) []quota.Tally {
	tallies := h.Tally(segments)
	h.env.Drain()
	for ; d > 0; d -= time.Millisecond {
		h.env.Advance(time.Millisecond)
	}
	return tallies
}

func TestTallies(t *testing.T) {
	h := newTestStore(t, longRetention)
	r, follower := h.addShard(2, "\x02", "\x02m"), h.addShard(3, "\x02m", "\x03")
	follower.status.Leading = false
	for _, key := range []string{"\x02a", "\x02b1", "\x02b1", "\x02b2", "\x02b3", "\x02c", "\x02l"} {
		r.put(key, "value")
	}
	r.delete("\x02b3")
	segments := []quota.Segment{segment("\x02b", "\x02c", true), segment("\x02k", "\x02x", true)}
	expect := func(what string, want ...string) {
		t.Helper()
		var got []string
		for _, x := range h.poll(10*time.Millisecond, segments...) {
			got = append(got, fmt.Sprintf("%s-%s %v %v+%v", x.Span.Start[1:], x.Span.End[1:], x.Counted, x.Count, x.Written))
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("%s: %q, want %q", what, got, want)
		}
	}
	expect("at first", "b-c false {0 0}+{0 0}", "k-m false {0 0}+{0 0}")
	expect("counted", "b-c true {2 14}+{0 0}", "k-m true {1 6}+{0 0}")
	read := h.QuotaKeysCounted()
	if expect("unchanged", "b-c true {2 14}+{0 0}", "k-m true {1 6}+{0 0}"); h.QuotaKeysCounted() != read {
		t.Error("a shard that has not changed is counted again")
	}
	r.put("\x02b1", "v")
	expect("overwritten", "b-c true {2 14}+{1 4}", "k-m true {1 6}+{1 4}")
	expect("counted again", "b-c true {2 10}+{0 0}", "k-m true {1 6}+{0 0}")

	r.state.Descriptor.Epoch.Version++
	r.status.Stable = false
	expect("in another epoch", "b-c false {0 0}+{0 0}", "k-m false {0 0}+{0 0}")
	r.status.Stable = true
	h.openView = func() view { return brokenView{} }
	expect("after a view of an unstable replica", "b-c false {0 0}+{0 0}", "k-m false {0 0}+{0 0}")
	expect("after a failed read", "b-c false {0 0}+{0 0}", "k-m false {0 0}+{0 0}")
}

// The head of a queue is deleted and its tail is written during the count.
func TestCountIsOfOneMoment(t *testing.T) {
	const keys = 3 * measurePartKeys
	h := newTestStore(t, longRetention)
	r, all := h.addShard(2, "\x02", "\x03"), segment("\x02", "\x03", true)
	r.putKeys("\x02q", keys)
	if h.poll(time.Millisecond, all); h.QuotaKeysCounted() != measurePartKeys {
		t.Fatalf("%d keys were read in the first millisecond", h.QuotaKeysCounted())
	}
	r.delete("\x02q000000")
	r.put("\x02q999999", "")
	h.poll(100*time.Millisecond, all)
	if got := h.poll(0, all)[0]; got.Count.Keys != keys || got.Written.Keys != 2 || got.Age != 101*time.Millisecond {
		t.Errorf("%+v", got)
	}
	h.Close() // the engine would not close with the view of the count that has begun
}

func TestSmallShardOvertakesLargeOne(t *testing.T) {
	h := newTestStore(t, longRetention)
	large, small, all := h.addShard(2, "\x02", "\x02m"), h.addShard(3, "\x02m", "\x03"), segment("\x02", "\x03", true)
	large.putKeys("\x02a", 10*measurePartKeys)
	small.putKeys("\x02n", 10)
	h.poll(30*time.Millisecond, all)
	if got := h.poll(0, all); got[0].Counted || got[1].Count.Keys != 10 {
		t.Errorf("%+v", got)
	}
	h.poll(time.Second)
	if read := h.QuotaKeysCounted(); read > 5*measurePartKeys {
		t.Errorf("%d keys were read, though nobody wants the count any more", read)
	}
}

// A shard that is always written is counted at every poll if it is urgent, and at a low rate otherwise.
func TestLazyCountsAreRare(t *testing.T) {
	const keys, polls, interval = 8000, 80, 250 * time.Millisecond
	h := newTestStore(t, longRetention)
	r := h.addShard(2, "\x02", "\x03")
	r.putKeys("\x02a", keys)
	counts := func(urgent bool, polls int) uint64 {
		before := h.QuotaKeysCounted()
		for range polls {
			r.put("\x02a000000", "")
			h.poll(interval, segment("\x02", "\x03", urgent))
		}
		return (h.QuotaKeysCounted() - before) / keys
	}
	if n := counts(true, 4); n != 4 {
		t.Errorf("%d urgent counts in 4 polls", n)
	}
	allowed := uint64((polls*interval + time.Second) / (lazySlowdown * measureTime(keys, 0))) // with the second that it has saved up
	if n := counts(false, polls); n < allowed-2 || n > allowed+1 {
		t.Errorf("%d lazy counts in %d polls, want about %d", n, polls, allowed)
	}
}
