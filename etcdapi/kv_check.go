package etcdapi

import (
	"bytes"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
)

const (
	// txnListMax bounds each list of a transaction. A nested one has what the longest list around it leaves.
	txnListMax = member.TxnOpsMax
	// txnElementsMax bounds all compares and operations of a request.
	txnElementsMax = 4 * txnListMax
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
	op   int // the operation that has it, in the list that is being checked
}

// checkWrites appends the writes of both branches of r. It refuses a put of a key that another operation of the same list may write.
func checkWrites(writes []possibleWrite, r *pb.TxnRequest) (_ []possibleWrite, err error) {
	for _, list := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		listStart := len(writes)
		for i, op := range list {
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
			for k := opStart; k < len(writes); k++ {
				writes[k].op = i
			}
		}
		if collide(writes[listStart:]) {
			return nil, rpctypes.ErrGRPCDuplicateKey
		}
	}
	return writes, nil
}

// collide reports whether one operation puts a key that another one writes. The writes are in order of operation.
func collide(writes []possibleWrite) bool {
	if len(writes) == 0 || writes[0].op == writes[len(writes)-1].op {
		return false
	}
	puts := make([]*possibleWrite, 0, len(writes))
	for i := range writes {
		if w := &writes[i]; w.put && w.keys.kind == oneKey {
			puts = append(puts, w)
		}
	}
	slices.SortFunc(puts, func(a, b *possibleWrite) int { return bytes.Compare(a.keys.start, b.keys.start) })
	nextOther := make([]int, len(puts)) // for each put, the next one of another operation
	for i := len(puts) - 1; i >= 0; i-- {
		nextOther[i] = i + 1
		if i+1 < len(puts) && puts[i+1].op == puts[i].op {
			nextOther[i] = nextOther[i+1]
		}
	}
	return slices.ContainsFunc(writes, func(w possibleWrite) bool {
		i := sort.Search(len(puts), func(i int) bool { return bytes.Compare(w.keys.start, puts[i].keys.start) <= 0 })
		if i < len(puts) && puts[i].op == w.op {
			i = nextOther[i]
		}
		return i < len(puts) && w.keys.contains(puts[i].keys.start)
	})
}
