package admin

import (
	"bytes"
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// seamlessWait is how long a call waits for the news of a split or a merge to arrive.
const seamlessWait = 3 * time.Second

// viewOfSpan returns a view of all shards. It waits a moment for one in which those of a span are seamless.
func (s *Service) viewOfSpan(ctx context.Context, span shard.Span) (*clusterView, error) {
	look := func() (*clusterView, error) { return s.view(ctx, allShards) }
	return settledView(ctx, seamlessWait, look, func(v *clusterView) bool {
		_, seamless := v.shardsOf(span)
		return !seamless
	})
}

// shardsOf returns the shards that have keys of a span, in order. They are seamless if each key is in exactly one.
func (v *clusterView) shardsOf(span shard.Span) (shards []*pb.ShardInfo, seamless bool) {
	end, seamless := span.Start, true
	for _, sh := range v.shards() {
		if s := spanOf(sh); bytes.Compare(s.Start, span.End) < 0 && bytes.Compare(span.Start, s.End) < 0 {
			seamless = seamless && bytes.Equal(shard.MaxKey(s.Start, span.Start), end)
			shards, end = append(shards, sh), s.End
		}
	}
	return shards, seamless && bytes.Compare(end, span.End) >= 0
}
