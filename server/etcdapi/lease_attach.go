package etcdapi

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
	"github.com/kiloraft/kiloraft/server/internal/await"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

// checkAttach refuses a request that names a lease with a key that its caller may not write. As in etcd, that holds for
// all branches of a transaction.
func (s *Server) checkAttach(c *rpc.Call, request proto.Message) error {
	rights := c.Caller.Rights()
	if rights.IsRoot() {
		return nil
	}
	ids := appendLeases(nil, request)
	if len(ids) == 0 || !s.cfg.Gate.IsActive(clusterversion.V15) {
		return nil
	}
	leases := lessor.NewClient(s.client.Router())
	leases.ElectionTimeout = retry.ElectionTimeout(s.cfg.ElectionTimeout())
	_, err := await.Result(c, func(done func(struct{}, error)) {
		leases.MayAttach(rights.User(), ids, func(err error) { done(struct{}{}, err) })
	})
	return leaseRefusal(c, c.Method.Name, request, err)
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
	case *concurrencypb.ProclaimRequest:
		id = q.Leader.GetLease()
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
