package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// splitAt asks the leader for splits, and applies what it has proposed without the proposal number lost
// (-1: none).
func (h *testStore) splitAt(r *Replica, g *fakeGroup, lost int, keys ...string) (after []shard.Descriptor, err error) {
	h.t.Helper()
	q := shard.SplitRequest{Shard: r.shardID, Epoch: r.descriptor.Load().Epoch, Child: 100}
	for _, key := range keys {
		q.Keys = append(q.Keys, []byte(key))
	}
	calls := 0
	r.Split(q, func(a []shard.Descriptor, e error) { after, err, calls = a, e, calls+1 })
	if lost >= 0 {
		g.mu.Lock()
		p := g.proposals[lost]
		g.proposals = append(g.proposals[:lost:lost], g.proposals[lost+1:]...)
		g.mu.Unlock()
		p.Done(raftgroup.Result{}, shard.ErrDropped)
	}
	g.apply(h.t)
	if calls != 1 {
		h.t.Fatalf("done was called %d times", calls)
	}
	return after, err
}

// One request splits a shard at several keys, all in one entry.
func TestSplitAtSeveralKeys(t *testing.T) {
	h, r, g := newTestShard(t)
	before := *r.descriptor.Load()
	after, err := h.splitAt(r, g, -1, "\x02c", "\x02d", "\x02g")
	if err != nil || len(after) != 4 {
		t.Fatal(after, err)
	}
	for i, want := range []struct {
		id         shard.ID
		start, end string
	}{{7, "\x02b", "\x02c"}, {100, "\x02c", "\x02d"}, {101, "\x02d", "\x02g"}, {102, "\x02g", "\x02m"}} {
		if d := after[i]; d.ID != want.id || string(d.Span.Start) != want.start || string(d.Span.End) != want.end {
			t.Errorf("%+v, want %+v", d, want)
		}
	}
	if d := r.descriptor.Load(); d.Epoch != after[0].Epoch || d.Epoch.Version != before.Epoch.Version+3 {
		t.Errorf("%+v after %+v", d, before)
	}
	if _, err := h.splitAt(r, g, -1, "\x02bb"); err != nil {
		t.Errorf("the next one: %v", err)
	}
}

// If one of the splits does not get into the log, the later ones are refused. The shard is whole, and can
// be split again.
func TestSplitIsRefusedAfterALostOne(t *testing.T) {
	h, r, g := newTestShard(t)
	if after, err := h.splitAt(r, g, 1, "\x02c", "\x02d", "\x02g"); !errors.Is(err, shard.ErrDropped) {
		t.Fatal(after, err)
	}
	if d := r.descriptor.Load(); string(d.Span.End) != "\x02g" {
		t.Fatalf("%+v: only the first split has taken effect", d)
	}
	if _, err := h.splitAt(r, g, -1, "\x02c", "\x02d"); err != nil {
		t.Error(err)
	}
}
