package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
)

// walk visits all that a request could do, whichever branches it takes. It returns false if the request needs root, as
// one that is not listed does.
func walk(request proto.Message, branch auth.Branch, visit func(auth.Operation)) (forUsers bool) {
	switch q := request.(type) {
	case *pb.RangeRequest:
		visit(onKeys(auth.Read, q.GetKey(), q.GetRangeEnd(), 0).In(branch))
	case *pb.PutRequest:
		visit(auth.OnKey(accessOfWrite(q.GetPrevKv()), q.GetKey(), len(q.GetValue())).In(branch))
	case *pb.DeleteRangeRequest:
		visit(onKeys(accessOfWrite(q.GetPrevKv()), q.GetKey(), q.GetRangeEnd(), 0).In(branch))
	case *pb.TxnRequest:
		return walkTxn(q, auth.Compares, auth.Then, auth.Else, visit)
	case *pb.WatchRequest: // a refusal ends one watch, not its stream; see permitsWatch

	case *concurrencypb.LockRequest:
		visit(onQueue(auth.ReadWrite, q.Name, 0))
	case *concurrencypb.CampaignRequest:
		visit(onQueue(auth.ReadWrite, q.Name, len(q.Value)))
	case *concurrencypb.LeaderRequest:
		visit(onQueue(auth.Read, q.Name, 0))
	case *concurrencypb.UnlockRequest:
		visit(auth.OnKey(auth.ReadWrite, q.Key, 0))
	case *concurrencypb.ProclaimRequest:
		visit(auth.OnKey(auth.ReadWrite, q.Leader.GetKey(), len(q.Value)))
	case *concurrencypb.ResignRequest:
		visit(auth.OnKey(auth.ReadWrite, q.Leader.GetKey(), 0))

	case *pb.LeaseGrantRequest, *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest: // the lessor checks their keys
		visit(auth.Operation{})
	case *pb.LeaseRevokeRequest, *pb.LeaseKeepAliveRequest: // these are free of rates
	case *pb.AlarmRequest:
		return q.Action == pb.AlarmRequest_GET
	case *pb.MemberListRequest, *pb.StatusRequest, *pb.AuthStatusRequest, *pb.AuthenticateRequest:
	case *pb.AuthUserGetRequest, *pb.AuthRoleGetRequest: // their handlers ask the policy from which they answer
	default:
		return false
	}
	return true
}

// walkTxn takes the branches of the transaction's three lists. It recurses as deep as decoding has allowed.
func walkTxn(q *pb.TxnRequest, compares, success, failure auth.Branch, visit func(auth.Operation)) (forUsers bool) {
	for _, c := range q.GetCompare() {
		visit(onKeys(auth.Read, c.GetKey(), c.GetRangeEnd(), len(c.GetValue())).In(compares))
	}
	return walkList(q.GetSuccess(), success, visit) && walkList(q.GetFailure(), failure, visit)
}

// walkList counts all of an inner transaction to the list that has it.
func walkList(list []*pb.RequestOp, branch auth.Branch, visit func(auth.Operation)) (forUsers bool) {
	for _, op := range list {
		switch op := op.GetRequest().(type) {
		case nil: // checkTxn refuses it
		case *pb.RequestOp_RequestRange:
			walk(op.RequestRange, branch, visit)
		case *pb.RequestOp_RequestPut:
			walk(op.RequestPut, branch, visit)
		case *pb.RequestOp_RequestDeleteRange:
			walk(op.RequestDeleteRange, branch, visit)
		case *pb.RequestOp_RequestTxn:
			if !walkTxn(op.RequestTxn, branch, branch, branch, visit) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// accessOfWrite returns the access that a put or a delete needs.
func accessOfWrite(prevKV bool) auth.Access {
	if prevKV {
		return auth.ReadWrite
	}
	return auth.Write
}

// onKeys takes etcd's key and range_end. It uses the keySpan that the handler executes, so the two cannot read a range
// differently. A request for no keys needs access to its key, so that the answer to it does not tell of the store
// either.
func onKeys(access auth.Access, key, rangeEnd []byte, valueBytes int) auth.Operation {
	if keys := spanOf(key, rangeEnd); keys.kind == manyKeys {
		return auth.OnRange(access, keys.start, keys.end)
	}
	return auth.OnKey(access, key, valueBytes)
}

// onQueue takes the name of a lock or an election.
func onQueue(access auth.Access, name []byte, valueBytes int) auth.Operation {
	prefix := queuePrefix(name)
	o := auth.OnRange(access, prefix, client.PrefixEnd(prefix))
	o.ValueBytes = valueBytes
	return o
}
