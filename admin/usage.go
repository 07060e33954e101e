package admin

import (
	"cmp"
	"context"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// usageCallsMax bounds the calls of Usage and PlanSplit that a node works on. Others wait.
const usageCallsMax = 4

// Usage returns the keys and bytes of a prefix. Package usage explains how.
func (s *Service) Usage(ctx context.Context, q *pb.UsageRequest) (*pb.UsageResponse, error) {
	query, err := toUsageQuery(q)
	if err != nil {
		return nil, err
	}
	if err := s.admitUsage(ctx, query); err != nil {
		return nil, err
	}
	limited, cancel := beforeDeadline(ctx)
	defer cancel()
	r, release, err := s.newUsageReader(limited, query)
	if err != nil {
		return nil, err
	}
	defer release()
	return r.answer(ctx, q)
}

// newUsageReader waits until the node has room for another reader. ctx has the deadline of its requests.
func (s *Service) newUsageReader(ctx context.Context, query usage.Query) (_ *usageReader, release func(), _ error) {
	select {
	case s.usageCalls <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, shard.ErrBusy
	}
	r := &usageReader{router: s.cfg.Router, query: query}
	r.deadline, _ = ctx.Deadline()
	return r, func() { <-s.usageCalls }, nil
}

func toUsageQuery(q *pb.UsageRequest) (usage.Query, error) {
	query := usage.Query{Prefix: shard.UserKey(q.Prefix), Separator: []byte(cmp.Or(string(q.Separator), usage.DefaultSeparator)),
		Depth: int(cmp.Or(q.Depth, usage.DefaultDepth)), Top: int(cmp.Or(q.Top, usage.DefaultTop))}
	return query, query.Check()
}

// admitUsage returns an error unless the caller may read all keys of the query, and is within its rates. The node's router may read everything.
func (s *Service) admitUsage(ctx context.Context, query usage.Query) error {
	caller, span := authn.FromContext(ctx), query.Span()
	read := auth.OnRange(auth.Read, span.Start[1:], span.End[1:])
	if len(read.End) == 0 {
		read.End = nil
	}
	if err := replica.Require(caller.Rights(), read); err != nil {
		caller.Record(ctx, audit.Event{Kind: audit.Refusal, Action: pb.Cluster_Usage_FullMethodName, Err: err})
		return err
	}
	charge, ok := s.cfg.Rates.Begin(caller.User())
	if !ok || caller.IsOperator() { // an operator looks for the source of a flood while its prefix is at its rate
		return nil
	}
	charge.Add(read)
	return charge.Admit()
}

// answer estimates, begins a walk, or goes on with one.
func (r *usageReader) answer(ctx context.Context, q *pb.UsageRequest) (*pb.UsageResponse, error) {
	if len(q.Continuation) > 0 {
		w, err := usage.DecodeContinuation(q.Continuation, r.query)
		if err != nil {
			return nil, invalidf("continuation", "does not belong to this request; omit it to start over")
		}
		r.revision = w.Revision
		return r.walk(ctx, w)
	}
	if err := r.chooseRevision(ctx); err != nil {
		return nil, err
	}
	if q.Exact {
		return r.walk(ctx, usage.Walk{Revision: r.revision, Resume: r.query.Prefix, Tree: usage.NewTree(r.query)})
	}
	return r.estimate(ctx)
}

// usageWalkTime is the time after which a call begins no further page of a walk.
const usageWalkTime = time.Second

// walk reads one page after the other, so that it takes one CPU of the cluster at most.
func (r *usageReader) walk(ctx context.Context, w usage.Walk) (*pb.UsageResponse, error) {
	end, until := r.query.Span().End, r.timeLimit(usageWalkTime)
	for more := true; more; more = w.Resume != nil && time.Now().Before(until) {
		var err error
		if w.Resume, err = r.readPage(ctx, shard.Span{Start: w.Resume, End: end}, usage.ReadExact, w.Tree); err != nil {
			return nil, err
		}
	}
	response := &pb.UsageResponse{Revision: uint64(r.revision), Exact: true}
	if w.Resume != nil {
		response.Continuation = usage.AppendContinuation(nil, w)
	}
	response.Usage = fromUsageNode(w.Tree.Result())
	return response, nil
}

const (
	// usageRefineTime bounds the walks of an estimate, for a slow disk or many deleted keys. A small prefix in no more than
	// usageFewPieces is walked however long that takes.
	usageRefineTime = 700 * time.Millisecond
	usageFewPieces  = 128
)

func (r *usageReader) estimate(ctx context.Context) (*pb.UsageResponse, error) {
	e := usage.NewEstimate(r.query)
	if err := r.readOutline(ctx, r.query.Span(), e); err != nil {
		return nil, err
	}
	refining, cancel := context.WithDeadline(ctx, r.timeLimit(usageRefineTime))
	defer cancel()
	read := usage.ReadPage
	if e.Small() {
		read = usage.ReadExact
		if e.Pieces() <= usageFewPieces {
			refining = ctx
		}
	}
	for pieces := e.NextWalks(); len(pieces) > 0 && refining.Err() == nil; pieces = e.NextWalks() {
		if err := r.walkPieces(refining, pieces, read); err != nil && refining.Err() == nil {
			return nil, err
		}
	}
	root, exact := e.Result()
	return &pb.UsageResponse{Usage: fromUsageNode(root), Revision: uint64(r.revision), Exact: exact}, ctx.Err()
}

// timeLimit returns the time after d, or after half of what the call has left.
func (r *usageReader) timeLimit(d time.Duration) time.Time {
	return time.Now().Add(min(d, time.Until(r.deadline)/2))
}

func fromUsageNode(n *usage.Node) *pb.PrefixUsage {
	other := n.Other()
	u := &pb.PrefixUsage{Prefix: n.Prefix[1:], Keys: n.Keys, Bytes: n.Bytes, DirectKeys: n.Direct.Keys, DirectBytes: n.Direct.Bytes,
		OtherKeys: other.Keys, OtherBytes: other.Bytes}
	for _, c := range n.Children {
		u.Children = append(u.Children, fromUsageNode(c))
	}
	return u
}
