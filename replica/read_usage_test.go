package replica

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

func TestOutlineFollowsWritesWithoutWalking(t *testing.T) {
	h := &countTest{testStore: newTestStore(t, func(c *Config) {
		c.Counts.SegmentKeys = segmentKeys
	})}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	request := usage.AppendRequest(nil, usage.Request{Read: usage.ReadOutline, Query: usage.Query{Prefix: []byte("\x02"), Separator: []byte("/"), Depth: 1, Top: 1}})
	expect := func(at shard.Revision, want usage.Size) {
		t.Helper()
		var got usage.Size
		for span := shard.UserSpan(); span.Start != nil; {
			var p shard.Response
			c := shard.Command{Kind: shard.KindUsage, Start: span.Start, End: span.End, Revision: at, Value: request}
			h.store.ExecuteTrusted(shard.Request{Target: h.target(), Command: shard.AppendCommand(nil, &c)}, func(r shard.Response) { p.Err, p.Result = r.Err, r.Result.Clone() })
			h.settle()
			pieces, err := usage.DecodeOutline(p.Result.Value, span)
			if p.Err != nil || err != nil {
				t.Fatal(p.Err, err)
			}
			for _, piece := range pieces {
				got.Keys, got.Bytes = got.Keys+piece.Keys, got.Bytes+piece.Bytes
			}
			span.Start = p.Result.Resume
		}
		if walked := h.store.Stats().KeysWalked; got != want || walked != 0 {
			t.Errorf("%+v after walking %d keys, want %+v", got, walked, want)
		}
	}
	large := strings.Repeat("v", 5001)
	h.fill(0, 1000)
	h.fill(1000, 2000)
	filled := h.fill(2000, 3000)
	h.settle()
	expect(filled, usage.Size{Keys: 3000, Bytes: 15_000})
	expect(h.do(put(countedKey(1), large), put(countedKey(500), large), put(countedKey(2900), large)), usage.Size{Keys: 3000, Bytes: 30_000})
	last := h.do(put(countedKey(1), "v"), shard.Command{Kind: shard.KindDelete, Op: shard.OpID{Session: 1, Sequence: 2}, Key: []byte(countedKey(500))})
	expect(last, usage.Size{Keys: 2999, Bytes: 19_995})
	h.restart()
	h.g.lead(term)
	expect(last, usage.Size{Keys: 2999, Bytes: 19_995})
	last = h.do(put(countedKey(2900), "v")) // a build has only about the size of a value in a blob file
	h.restartWithoutIndex()
	h.g.lead(term)
	expect(last, usage.Size{Keys: 2999, Bytes: 14_995})
}

func (v brokenView) SizesAt(span shard.Span, at shard.Revision, _ bool, _ func([]byte, int)) ([]byte, error) {
	_, resume, err := v.Count(span, at)
	return resume, err
}
