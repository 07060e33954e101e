package etcdapi

import (
	"cmp"
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// txnStep is a range, a put or a delete in a branch that was chosen.
type txnStep struct {
	request  *pb.RequestOp
	response *pb.ResponseOp // filled by answer
	keys     keySpan

	put     client.BatchOp
	deleted int64 // set by commit
}

func (s txnStep) isPut() bool { return s.put.Kind == shard.KindPut }

// isWrite reports whether the step is an operation of the batch. A delete of no keys is not.
func (s txnStep) isWrite() bool {
	return s.isPut() || (s.request.GetRequestDeleteRange() != nil && s.keys.kind != noKeys)
}

func (s txnStep) wantsPrevious() bool {
	return s.request.GetRequestPut().GetPrevKv() || s.request.GetRequestDeleteRange().GetPrevKv()
}

func (s txnStep) readsOverlay() bool {
	return s.request.GetRequestRange() != nil || s.request.GetRequestDeleteRange().GetPrevKv()
}

// needsSingleValue reports whether a branch of r, which may be nil, may need the value of a key that a get reads.
func needsSingleValue(r *pb.TxnRequest) bool {
	compares := func(c *pb.Compare) bool { return c.Target == pb.Compare_VALUE && len(c.RangeEnd) == 0 }
	needs := func(op *pb.RequestOp) bool {
		if get := op.GetRequestRange(); get != nil {
			return readsValues(get) && len(get.RangeEnd) == 0
		}
		put := op.GetRequestPut()
		return put.GetPrevKv() || put.GetIgnoreValue() || op.GetRequestDeleteRange().GetPrevKv() ||
			needsSingleValue(op.GetRequestTxn())
	}
	return slices.ContainsFunc(r.GetCompare(), compares) || slices.ContainsFunc(r.GetSuccess(), needs) ||
		slices.ContainsFunc(r.GetFailure(), needs)
}

// plan chooses a branch of r, and adds its steps and guards. The response has an empty element for each step.
func (t *txn) plan(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	held, err := t.compareAll(ctx, r.Compare)
	if err != nil {
		return nil, err
	}
	return t.planBranch(ctx, r, held)
}

func (t *txn) planBranch(ctx context.Context, r *pb.TxnRequest, held bool) (_ *pb.TxnResponse, err error) {
	list := r.Failure
	if held {
		list = r.Success
	}
	t.steps = slices.Grow(t.steps, len(list))
	response := &pb.TxnResponse{Header: t.header, Succeeded: held, Responses: make([]*pb.ResponseOp, len(list))}
	for i, op := range list {
		if response.Responses[i], err = t.planOp(ctx, op); err != nil {
			return nil, err
		}
	}
	return response, nil
}

// planAll is plan for the outermost transaction. It lets the reads of all levels run side by side.
func (t *txn) planAll(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if t.mode == assumed {
		return t.planAssumed(ctx, r)
	}
	spans := make([]keySpan, len(r.Compare))
	for i, c := range r.Compare {
		spans[i] = spanOf(c.Key, c.RangeEnd)
	}
	if err := t.view.load(ctx, spans); err != nil {
		return nil, err
	}
	t.expectPlan(r)
	defer t.view.endPrefetch(ctx)
	return t.plan(ctx, r)
}

// expectPlan announces what plan may read. That includes both branches, or each level would take a round trip.
func (t *txn) expectPlan(r *pb.TxnRequest) {
	for _, c := range r.Compare {
		t.view.expect(firstPageRead, kvScan{keys: spanOf(c.Key, c.RangeEnd), keysOnly: c.Target != pb.Compare_VALUE})
	}
	t.expectOps(r.Success)
	t.expectOps(r.Failure)
}

func (t *txn) expectOps(list []*pb.RequestOp) {
	for _, op := range list {
		if put := op.GetRequestPut(); put.GetIgnoreValue() || put.GetIgnoreLease() || isShared(put.GetLease()) {
			t.view.expect(keyRead, kvScan{keys: spanOf(put.Key, nil)})
		} else if nested := op.GetRequestTxn(); nested != nil {
			t.expectPlan(nested)
		}
	}
}

func (t *txn) planOp(ctx context.Context, op *pb.RequestOp) (_ *pb.ResponseOp, err error) {
	step := txnStep{request: op, response: &pb.ResponseOp{}}
	switch op := op.Request.(type) {
	case *pb.RequestOp_RequestTxn:
		nested, err := t.plan(ctx, op.RequestTxn)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: nested}}, err
	case *pb.RequestOp_RequestRange:
		step.keys = spanOf(op.RequestRange.Key, op.RequestRange.RangeEnd)
		if _, err = revisionToRead(op.RequestRange.Revision, t.revisions); err != nil {
			err = t.refuse(ctx, 0, err)
		}
	case *pb.RequestOp_RequestPut:
		step.keys = spanOf(op.RequestPut.Key, nil)
		step.put, err = t.planPut(ctx, op.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		step.keys = spanOf(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd)
	}
	t.steps = append(t.steps, step)
	return step.response, err
}

// refuse returns a refusal that depends on the branch. lease is that of the refused operation, or 0. etcd reports the first refusal,
// so the leases up to here are checked now. Otherwise only the commit checks them.
func (t *txn) refuse(ctx context.Context, lease int64, refusal error) error {
	if t.mode <= onLatest {
		return errPlanAgain
	}
	leases := []int64{lease}
	for i := range t.steps {
		leases = append(leases, t.steps[i].request.GetRequestPut().GetLease())
	}
	slices.Sort(leases)
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(windowBytesMax / readOverheadBytes)
	for _, id := range slices.Compact(leases) {
		if id == 0 {
			continue
		}
		checks.Go(func() error {
			_, err := t.view.s.client.TimeToLive(ctx, client.LeaseID(id))
			return err
		})
	}
	return cmp.Or(checks.Wait(), refusal)
}

// guardValueBytesMax bounds a value that a guard repeats. A larger one is guarded by its revision.
const guardValueBytesMax = 16 << 10

func (t *txn) planPut(ctx context.Context, r *pb.PutRequest) (client.BatchOp, error) {
	put := client.PutOp(r.Key, r.Value)
	if put.Lease = client.LeaseID(r.Lease); r.Lease < 0 {
		return put, t.refuse(ctx, 0, rpctypes.ErrGRPCLeaseNotFound)
	}
	if !r.IgnoreValue && !r.IgnoreLease && !isShared(r.Lease) {
		return put, nil
	}
	old, err := t.view.get(ctx, r.Key)
	if err != nil {
		return put, err
	}
	if isShared(r.Lease) && old.Lease != put.Lease { // a key may keep such a lease, but not get it
		return put, t.refuse(ctx, r.Lease, sharedlease.ErrAttach)
	}
	if old.Revision == 0 {
		return put, t.refuse(ctx, r.Lease, rpctypes.ErrGRPCKeyNotFound)
	}
	if r.IgnoreLease {
		put.Lease = old.Lease
		t.guard(r.Key, client.If(client.Predicate{Field: shard.FieldLease, Accepts: shard.Equal, Number: int64(old.Lease)}))
	}
	if r.IgnoreValue {
		if put.Value = old.Value; len(old.Value) <= guardValueBytesMax {
			t.guard(r.Key, client.IfValue(old.Value))
		} else {
			t.guard(r.Key, client.IfRevision(old.Revision))
		}
	}
	return put, t.view.hold(ctx, old)
}

func (t *txn) guard(key []byte, condition client.Condition) {
	t.guards = append(t.guards, client.Compare{Key: key, If: condition})
	t.ifGuardFails = eitherBranch
}
