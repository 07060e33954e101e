package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// txnListMax bounds each list of a transaction. A nested one has what the longest list around it leaves.
	txnListMax = shard.BatchOpsMax
	// txnElementsMax bounds all compares and operations of a request. The cost of checkWrites is quadratic in it.
	txnElementsMax = 4096
)

func checkRange(r *pb.RangeRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.SortOrder < 0 || r.SortOrder > pb.RangeRequest_DESCEND || r.SortTarget < 0 || r.SortTarget > pb.RangeRequest_VALUE:
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkRangeStream(r *pb.RangeRequest) error {
	switch err := checkRange(r); {
	case err != nil:
		return err
	case r.SortTarget != pb.RangeRequest_KEY && r.SortOrder != pb.RangeRequest_NONE || r.SortOrder == pb.RangeRequest_DESCEND:
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case hasFilters(r):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	case len(r.Value) > client.ValueBytesMax:
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// checkTxn refuses a transaction that is invalid in any of its branches.
func checkTxn(r *pb.TxnRequest) error {
	if err := checkLists(r, txnListMax, new(int)); err != nil {
		return err
	}
	_, err := checkWrites(nil, r)
	return err
}

// checkLists checks each compare and operation by itself, and counts them in elements.
func checkLists(r *pb.TxnRequest, listMax int, elements *int) error {
	listMax -= max(len(r.Compare), len(r.Success), len(r.Failure))
	*elements += len(r.Compare) + len(r.Success) + len(r.Failure)
	if listMax < 0 || *elements > txnElementsMax {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, list := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range list {
			err := rpctypes.ErrGRPCKeyNotFound // etcd's error for an empty operation
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				err = checkRange(op.RequestRange)
			case *pb.RequestOp_RequestPut:
				err = checkPut(op.RequestPut)
			case *pb.RequestOp_RequestDeleteRange:
				err = checkDelete(op.RequestDeleteRange)
			case *pb.RequestOp_RequestTxn:
				err = checkLists(op.RequestTxn, listMax, elements)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// possibleWrite is a put or a delete in some branch of a transaction.
type possibleWrite struct {
	keys keySpan
	put  bool
}

// checkWrites appends the writes of both branches of r. It refuses a put of a key that another operation of the same list may write.
func checkWrites(writes []possibleWrite, r *pb.TxnRequest) (_ []possibleWrite, err error) {
	for _, list := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		listStart := len(writes)
		for _, op := range list {
			opStart := len(writes)
			switch op := op.Request.(type) {
			case *pb.RequestOp_RequestPut:
				writes = append(writes, possibleWrite{keys: spanOf(op.RequestPut.Key, nil), put: true})
			case *pb.RequestOp_RequestDeleteRange:
				writes = append(writes, possibleWrite{keys: spanOf(op.RequestDeleteRange.Key, op.RequestDeleteRange.RangeEnd)})
			case *pb.RequestOp_RequestTxn:
				if writes, err = checkWrites(writes, op.RequestTxn); err != nil {
					return nil, err
				}
			}
			if collide(writes[listStart:opStart], writes[opStart:]) {
				return nil, rpctypes.ErrGRPCDuplicateKey
			}
		}
	}
	return writes, nil
}

func collide(earlier, later []possibleWrite) bool {
	for _, a := range earlier {
		for _, b := range later {
			if (a.put || b.put) && a.keys.overlaps(b.keys) {
				return true
			}
		}
	}
	return false
}
