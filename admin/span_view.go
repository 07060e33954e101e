package admin

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/listing"
)

// seamlessWait is how long a call waits for the news of a split or a merge to arrive.
const seamlessWait = 3 * time.Second

// viewOfSpan returns a view of all shards. It waits a moment for one in which those of a span are seamless and
// have leaders.
func (s *Service) viewOfSpan(ctx context.Context, span shard.Span) (*clusterView, error) {
	look := func() (*clusterView, error) { return s.view(ctx, allShards) }
	return settledView(ctx, seamlessWait, look, func(v *clusterView) bool {
		shards, seamless := v.shardsOf(span)
		isLeaderless := func(sh *pb.ShardInfo) bool { return sh.LeaderNode == 0 }
		return !seamless || (slices.ContainsFunc(shards, isLeaderless) && v.lacksOnlyLeaders())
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

// prefixSpan returns the keys with a prefix of user keys.
func prefixSpan(prefix []byte) (shard.Span, error) {
	if len(prefix) == 0 || len(prefix) >= shard.StartKeyBytesMax {
		return shard.Span{}, invalidf("prefix", "has %d bytes; the limits are 1 and %d", len(prefix),
			shard.StartKeyBytesMax-1)
	}
	start := shard.UserKey(prefix)
	return shard.Span{Start: start, End: listing.PrefixEnd(start)}, nil
}

// prefixView is a view for a request about the shards of a prefix.
type prefixView struct {
	*clusterView
	members    map[shard.ID]bool
	operations map[shard.ID]*catalog.Operation // that run on these shards
	pins       *pins.Set                       // as recorded: a placement driver that has just started reports none
}

func (s *Service) viewOfPrefix(ctx context.Context, prefix []byte) (*prefixView, error) {
	span, err := prefixSpan(prefix)
	if err != nil {
		return nil, err
	}
	// The operations are read first. The view then has the effects of all that have ended.
	records, err := await.Meta(ctx, s.cfg.Catalog.ListOperations)
	if err != nil {
		return nil, err
	}
	pinned, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err != nil {
		return nil, err
	}
	v, err := s.viewOfSpan(ctx, span)
	if err != nil {
		return nil, err
	}
	return v.newPrefixView(span, records, pinned)
}

func (v *clusterView) newPrefixView(
	span shard.Span, records []catalog.Operation, pinned *pins.Set,
) (*prefixView, error) {
	shards, seamless := v.shardsOf(span)
	if !seamless {
		return nil, notReadyf("the shards of the prefix are changing, or their nodes are unreachable; try again")
	}
	p := &prefixView{clusterView: v, pins: pinned,
		members: map[shard.ID]bool{}, operations: map[shard.ID]*catalog.Operation{}}
	for _, sh := range shards {
		p.members[shard.ID(sh.Descriptor_.Id)] = true
	}
	for i := range records {
		if op := &records[i]; op.State == catalog.OperationRunning && p.members[op.Shard] {
			p.operations[op.Shard] = op
		}
	}
	return p, nil
}

// ofPrefix returns those of the shards that belong to the prefix.
func (p *prefixView) ofPrefix(shards []*placement.Shard) []*placement.Shard {
	return slices.DeleteFunc(slices.Clone(shards), func(s *placement.Shard) bool { return !p.members[s.Descriptor.ID] })
}

// running returns the operations of a kind that run on the prefix's shards, in order of shard.
func (p *prefixView) running(kind string) (operations []*pb.Operation) {
	for _, id := range slices.Sorted(maps.Keys(p.operations)) {
		if op := shardOperation(p.operations[id], nil); op.Kind == kind {
			operations = append(operations, op)
		}
	}
	return operations
}
