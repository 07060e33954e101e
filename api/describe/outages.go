package describe

import (
	"bytes"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// LeaderlessSpans returns the full keys of the user shards without a leader. The shards are in order of key. So are the
// spans, which do not touch each other.
func LeaderlessSpans(shards []*pb.ShardInfo) (spans []shard.Span) {
	for _, sh := range shards {
		d, last := sh.GetDescriptor_(), len(spans)-1
		switch {
		case sh.GetLeaderNode() != 0 || !shard.UserSpan().Contains(d.GetStart()):
			continue
		case last >= 0 && bytes.Compare(d.GetStart(), spans[last].End) <= 0:
			spans[last].End = slices.MaxFunc([][]byte{spans[last].End, d.GetEnd()}, bytes.Compare)
		default:
			spans = append(spans, shard.Span{Start: d.GetStart(), End: d.GetEnd()})
		}
	}
	return spans
}
