package console

// A read of a range waits for every shard in it. So the tree of keys asks which spans have no leader, and reads around
// them.

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// The spans are reused for outagesLifetime, and for shardLifetime more for each shard.
	outagesLifetime = 2 * time.Second
	outagesMax      = 1000
)

// outageCache lets all viewers of a port share one list of the shards. It is safe for concurrent use.
type outageCache struct {
	mu      sync.Mutex // held while the shards are listed, for at most questionTimeout
	spans   []shard.Span
	err     error
	expires time.Time
}

// get returns describe.LeaderlessSpans of all shards. The caller must not modify them.
func (o *outageCache) get(cluster pb.ClusterServer) ([]shard.Span, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !time.Now().Before(o.expires) {
		// The list does not end with the viewer who has caused it, because others wait for it.
		ctx, cancel := context.WithTimeout(authn.NewContext(context.Background(), authn.Trusted), questionTimeout)
		defer cancel()
		r, err := cluster.ListShards(ctx, &pb.ListShardsRequest{})
		o.spans, o.err = describe.LeaderlessSpans(r.GetShards()), err
		o.expires = time.Now().Add(outagesLifetime + time.Duration(len(r.GetShards()))*shardLifetime)
	}
	return o.spans, o.err
}

// outages answers any user with the first spans without a leader, as far as that user may read them.
func (c *console) outages(ctx context.Context, route string) ([]keyRange, error) {
	caller, err := c.Identify(ctx, route)
	if err != nil {
		return nil, err
	}
	spans, err := c.outageCache.get(c.Cluster())
	if lost := caller.Check(ctx); lost != nil {
		return nil, lost
	}
	if err != nil { // its text may name a boundary
		return nil, status.Error(codes.Unavailable, "the shards could not be listed; try again")
	}
	var readable []shard.Span
	for start, end := range caller.Rights().Readable() {
		span := shard.Span{Start: shard.UserKey(start), End: shard.UserSpan().End}
		if end != nil {
			span.End = shard.UserKey(end)
		}
		readable = append(readable, span)
	}
	return commonRanges(spans, readable), nil
}

// commonRanges returns the first outagesMax ranges that two ordered lists of spans of user keys have in common.
func commonRanges(a, b []shard.Span) []keyRange {
	common := []keyRange{}
	for len(a) > 0 && len(b) > 0 && len(common) < outagesMax {
		if bytes.Compare(a[0].End, b[0].End) > 0 {
			a, b = b, a
		}
		start, end := slices.MaxFunc([][]byte{a[0].Start, b[0].Start}, bytes.Compare), a[0].End
		if bytes.Compare(start, end) < 0 {
			common = append(common, keyRange{etcdBound(start[1:]), etcdBound(end[1:])})
		}
		a = a[1:]
	}
	return common
}
