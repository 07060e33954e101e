package etcdapi

// As in etcd, a request is refused if it names a lease with a key that its caller may not write, in whichever branch
// of a transaction. In the simple case this node asks the lessor first, which doubles the round trips of a put.
//
// But the leader of a write asks the lessor anyway, and from cluster version 16 on it checks the user in the same
// question. So a request is left to the leader if everything that it can write names all of its leases.
//
// Invariant: a request has an effect or succeeds only after the lessor has admitted its user for all of its leases.

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// attachCheck is the check of one request. The zero value is that of a request which needs no further one.
type attachCheck struct {
	request proto.Message
	// verdict gets the answer to this node's own question, which runs beside a transaction. It counts if the transaction
	// takes a branch that no leader sees. It is nil if there is no such branch.
	verdict <-chan error
}

// beginAttach returns the context for the writes of a request. The caller passes their error to attachCheck.end.
func (s *Server) beginAttach(ctx context.Context, request proto.Message) (context.Context, attachCheck, error) {
	rights := authn.FromContext(ctx).Rights()
	if rights.IsRoot() {
		return ctx, attachCheck{}, nil
	}
	ids := appendLeases(nil, request)
	if len(ids) == 0 || !s.cfg.Gate.IsActive(clusterversion.V15) {
		return ctx, attachCheck{}, nil
	}
	check := attachCheck{request: request}
	q, isTxn := request.(*pb.TxnRequest)
	shown := !isTxn || (showsLeases(q.Success, ids) && showsLeases(q.Failure, ids))
	if !shown || !s.cfg.Gate.IsActive(clusterversion.V16) {
		check.verdict = s.askMayAttach(rights.User(), ids)
		return ctx, attachCheck{}, check.end(ctx, check.await(ctx))
	}
	if isTxn && (!hasWrite(q.Success) || (!hasWrite(q.Failure) && len(q.Compare) > 0)) {
		check.verdict = s.askMayAttach(rights.User(), ids)
	}
	return forCaller(ctx), check, nil
}

func (s *Server) askMayAttach(user string, ids []client.LeaseID) <-chan error {
	leases, verdict := lessor.NewClient(s.client.Router()), make(chan error, 1)
	leases.ElectionTimeout = retry.ElectionTimeout(s.cfg.ElectionTimeout())
	leases.MayAttach(user, ids, func(err error) { verdict <- err })
	return verdict
}

func (c attachCheck) await(ctx context.Context) error {
	select {
	case err := <-c.verdict:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// end returns the error of the request.
func (c attachCheck) end(ctx context.Context, err error) error {
	if c.request == nil || err == nil {
		return err
	}
	return leaseRefusal(ctx, rpc.CallOf(ctx).Method.Name, c.request, err)
}

// endTxn is end for a transaction.
func (c attachCheck) endTxn(ctx context.Context, q *pb.TxnRequest, res *pb.TxnResponse, err error) error {
	taken := q.Failure
	if res.GetSucceeded() {
		taken = q.Success
	}
	if err == nil && c.verdict != nil && !hasWrite(taken) {
		err = c.await(ctx)
	}
	return c.end(ctx, err)
}

// hasWrite reports whether a branch has an operation that may write.
func hasWrite(branch []*pb.RequestOp) bool {
	return slices.ContainsFunc(branch, func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil })
}

// showsLeases reports whether a branch writes nothing, or its batch is sure to name exactly some leases.
func showsLeases(branch []*pb.RequestOp, ids []client.LeaseID) bool {
	named := map[client.LeaseID]bool{}
	for _, op := range branch {
		put := op.GetRequestPut()
		if op.GetRequestTxn() != nil || put.GetIgnoreLease() {
			return false
		}
		named[client.LeaseID(put.GetLease())] = true
	}
	return !hasWrite(branch) || !slices.ContainsFunc(ids, func(id client.LeaseID) bool { return !named[id] })
}

// appendLeases appends the leases to which a request could attach keys.
func appendLeases(ids []client.LeaseID, request proto.Message) []client.LeaseID {
	var id int64
	switch q := request.(type) {
	case *pb.PutRequest:
		id = q.GetLease()
	case *concurrencypb.LockRequest:
		id = q.Lease
	case *concurrencypb.CampaignRequest:
		id = q.Lease
	case *pb.TxnRequest:
		for _, op := range slices.Concat(q.GetSuccess(), q.GetFailure()) {
			if nested := op.GetRequestTxn(); nested != nil {
				ids = appendLeases(ids, nested)
			} else {
				ids = appendLeases(ids, op.GetRequestPut())
			}
		}
	}
	if id > 0 {
		ids = append(ids, client.LeaseID(id))
	}
	return ids
}
