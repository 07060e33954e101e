package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

func nothing(raftgroup.Result, error) {}

// A check on demand ends with both digests compared.
func TestCheckOnDemand(t *testing.T) {
	h, r, g := newTestShard(t)
	h.do(g, put("\x02c", "1"))
	var index uint64
	calls := 0
	h.store.CheckConsistency(7, func(i uint64, err error) {
		calls++
		if index = i; err != nil {
			t.Error(err)
		}
	})
	g.apply(t)
	if calls != 1 || index != g.index || r.LastCheck().State != CheckComputing || r.LastCheck().Index != index {
		t.Fatalf("%d calls, index %d of %d, %+v", calls, index, g.index, r.LastCheck())
	}
	h.do(g, put("\x02d", "later"))
	h.runFor(time.Second, g)
	if c := r.LastCheck(); c.State != CheckSame || c.Versions != 1 || len(c.Digest) != 32 || r.Differs() {
		t.Errorf("%+v", c)
	}
	// A difference is kept until a completed check finds none.
	verify := func(digest string, state CheckState, differs bool) {
		t.Helper()
		h.store.CheckConsistency(7, func(uint64, error) {})
		g.apply(t)
		own := r.LastCheck().Index
		g.proposals = nil
		h.env.Drain()
		r.proposeInternal(r.leadership.Load().Term, r.descriptor.Load().Epoch.Version, &shard.Command{Kind: shard.KindCompareDigest, DigestIndex: own, DigestApplied: own, Value: []byte(digest)}, nothing)
		g.proposals = g.proposals[len(g.proposals)-1:]
		g.apply(t)
		h.env.Drain()
		if c := r.LastCheck(); c.State != state || r.Differs() != differs {
			t.Errorf("%+v, differs %v", c, r.Differs())
		}
	}
	verify("another digest", CheckDiffers, true)
	if s := h.store.Stats(); s.ChecksDiffer != 1 || s.ChecksSame != 1 || s.Digests != 2 {
		t.Errorf("%+v", s)
	}
	h.store.CheckConsistency(7, func(uint64, error) {})
	g.apply(t)
	if !r.Differs() {
		t.Error("forgotten before the next comparison")
	}
	h.runFor(time.Second, g)
	if r.Differs() || r.LastCheck().State != CheckSame {
		t.Errorf("%+v", r.LastCheck())
	}
}

// Checks begin by themselves at the interval, and never without one.
func TestPeriodicChecks(t *testing.T) {
	h, r, g := newTestShard(t, withRetention(time.Second))
	h.do(g, put("\x02c", "1"))
	h.runFor(20*time.Second, g)
	if n := h.store.Stats().Digests; n != 0 {
		t.Fatalf("%d digests without an interval", n)
	}
	h.store.SetCheckInterval(10 * time.Second)
	h.runFor(105*time.Second, g)
	if n := h.store.Stats().ChecksSame; n < 9 || n > 11 || r.LastCheck().State != CheckSame {
		t.Errorf("%d comparisons in 105 s, one each 10 s; %+v", n, r.LastCheck())
	}
	h.store.SetCheckInterval(0)
	before := h.store.Stats().Digests
	h.runFor(30*time.Second, g)
	if n := h.store.Stats().Digests; n != before {
		t.Errorf("%d digests after it was switched off", n-before)
	}
}

// The number of digests of a node is bounded, and their views are closed with the store. A
// follower begins no check.
func TestDigestsAreBounded(t *testing.T) {
	const digestsMax = 8
	h, r, g := newTestShard(t)
	for i := range digestsMax + 2 {
		h.store.CheckConsistency(7, func(_ uint64, err error) {
			if err != nil {
				t.Error(err)
			}
		})
		g.apply(t)
		c := r.LastCheck()
		if i < digestsMax && c.State != CheckComputing || i >= digestsMax && (c.State != CheckNotCompared || !strings.Contains(c.Reason, "too many")) {
			t.Errorf("check %d: %+v", i, c)
		}
	}
	h.store.Close() // the engine's own closing fails the test if a view is left open
	h.env.Drain()
	h.store.CheckConsistency(7, func(uint64, error) {})
	g.apply(t)
	if c := r.LastCheck(); c.State != CheckNotCompared {
		t.Errorf("in a closed store: %+v", c)
	}
	g.follow()
	var notLeader *shard.NotLeaderError
	var wrong *shard.WrongShardError
	h.store.CheckConsistency(7, func(_ uint64, err error) {
		if !errors.As(err, &notLeader) {
			t.Errorf("at a follower: %v", err)
		}
	})
	h.store.CheckConsistency(8, func(_ uint64, err error) {
		if !errors.As(err, &wrong) {
			t.Errorf("of a shard that is not here: %v", err)
		}
	})
}

// A replica that passed the check by a snapshot is not compared, which is not a difference.
func TestCheckPassedBySnapshot(t *testing.T) {
	h, r, g := newTestShard(t)
	r.proposeInternal(term, r.descriptor.Load().Epoch.Version, &shard.Command{Kind: shard.KindCompareDigest, DigestIndex: 3, DigestApplied: 3, Value: []byte("digest")}, nothing)
	g.apply(t)
	h.env.Drain()
	if c := r.LastCheck(); c.State != CheckNotCompared || r.Differs() || !strings.Contains(c.Reason, "by a snapshot") {
		t.Errorf("%+v", c)
	}
}

// If a snapshot replaces the content while its digest is computed, the replica is not compared.
func TestCheckOfReplacedContent(t *testing.T) {
	h, r, g := newTestShard(t)
	h.do(g, put("\x02c", "1"))
	h.store.CheckConsistency(7, func(uint64, error) {})
	g.apply(t)
	if c := r.LastCheck(); c.State != CheckComputing {
		t.Fatalf("%+v", c)
	}
	received, state := h.receive(h, 7)
	g.machine.InstallBegin()
	if err := errors.Join(received.Install(state.Descriptor.Span), received.Close()); err != nil {
		t.Fatal(err)
	}
	g.machine.InstallEnd(&state)
	h.env.Drain()
	if c := r.LastCheck(); c.State != CheckNotCompared || r.Differs() || !strings.Contains(c.Reason, "by a snapshot") {
		t.Errorf("%+v", c)
	}
}

// Keys without versions are compared only at the same applied index.
func TestCheckOfTheSystemKeyspace(t *testing.T) {
	h := newTestStore(t)
	r, g := h.addShard(1, "\x01", "\x02")
	h.store.CheckConsistency(1, func(uint64, error) {})
	g.apply(t)
	own := r.LastCheck()
	h.env.Drain()
	g.proposals = nil
	r.proposeInternal(term, r.descriptor.Load().Epoch.Version, &shard.Command{Kind: shard.KindCompareDigest, DigestIndex: own.Index, DigestApplied: own.Applied + 1, Value: []byte("digest")}, nothing)
	g.apply(t)
	h.env.Drain()
	if c := r.LastCheck(); c.State != CheckNotCompared || r.Differs() || !strings.Contains(c.Reason, "another applied index") {
		t.Errorf("%+v", c)
	}
}

// A replica that lags applies a check and then a split in one batch. If the child has no replica
// here, its data is removed in that batch. That is not a difference.
func TestCheckAndSplitInOneBatch(t *testing.T) {
	h, r, g := newTestShard(t)
	h.do(g, put("\x02c", "1"))
	h.do(g, put("\x02k", "2"))
	h.store.CheckConsistency(7, func(_ uint64, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	split := shard.SplitRequest{Shard: 7, Epoch: r.descriptor.Load().Epoch, Keys: [][]byte{[]byte("\x02h")}, Child: 8}
	r.Split(split, func(_ []shard.Descriptor, err error) {
		if err != nil {
			t.Error(err)
		}
	})
	g.apply(t)
	if c := r.LastCheck(); c.State != CheckNotCompared || c.Index != g.index {
		t.Errorf("%+v", c)
	}
	h.env.Drain()
	if n := h.store.Stats().Digests; n != 0 {
		t.Errorf("%d digests", n)
	}
	h.store.CheckConsistency(7, func(uint64, error) {})
	g.apply(t)
	if c := r.LastCheck(); c.State != CheckComputing {
		t.Errorf("the next one: %+v", c)
	}
	h.env.Drain()
}
