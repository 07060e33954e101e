package rpc

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

var (
	someKey = []byte("k")
	putOp   = &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: someKey}}}
	getOp   = rangeOp(&pb.RangeRequest{Key: someKey})
	listOp  = rangeOp(&pb.RangeRequest{Key: someKey, RangeEnd: someKey})
)

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func txnOf(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

func nested(ops ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txnOf(ops...)}}
}

func describeKV(method string, request proto.Message) admission.Request {
	encoded, _ := proto.Marshal(request)
	return requestShapes["/etcdserverpb.KV/"+method].describeProtobuf(encoded)
}

func TestCostOfRequests(t *testing.T) {
	key, puts := someKey, slices.Repeat([]*pb.RequestOp{putOp}, 100)
	deleteAll := &pb.DeleteRangeRequest{Key: key, RangeEnd: key}
	deleteOp := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deleteAll}}
	update := &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}, Success: puts[:1], Failure: []*pb.RequestOp{getOp}}
	for i, c := range []struct {
		method   string
		request  proto.Message
		cost     int
		readOnly bool
	}{
		{"Range", &pb.RangeRequest{Key: key, Limit: 1, Serializable: true}, 1, true},
		{"Range", &pb.RangeRequest{Key: key, RangeEnd: key}, overload.RangeKeys, true},
		{"DeleteRange", deleteAll, overload.RangeKeys, false},
		{"Put", &pb.PutRequest{Key: key, Value: key}, 1, false},
		{"Put", &pb.PutRequest{Key: key, Value: make([]byte, 1<<20)}, 513, false},
		{"Txn", txnOf(), 1, true},
		{"Txn", txnOf(getOp), 1, true},
		{"Txn", update, 2, false},
		{"Txn", txnOf(puts...), 100, false},
		{"Txn", txnOf(nested(puts...)), 100, false},
		{"Txn", txnOf(listOp), overload.RangeKeys, true},
		{"Txn", txnOf(listOp, nested(listOp)), 2 * overload.RangeKeys, true},
		{"Txn", txnOf(deleteOp), overload.RangeKeys, false},
		{"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{listOp}, Failure: puts[:1]}, overload.RangeKeys, false},
		{"Txn", &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, RangeEnd: key}}}, overload.RangeKeys, true},
	} {
		if got := describeKV(c.method, c.request); got.Cost != c.cost || got.ReadOnly != c.readOnly || got.Patient {
			t.Errorf("%d: %+v, want a cost of %d", i, got, c.cost)
		}
	}
	for text, want := range map[string]int{`{"key":"YQ=="}`: 1, `{"range_end":"YQ=="}`: 32, `{"rangeEnd":"YQ=="}`: 32} {
		inTxn := `{"success":[{"request_range":` + text + `}]}`
		alone, within := etcdRange.describeJSON([]byte(text), 1), transaction.describeJSON([]byte(inTxn), 3)
		if alone.Cost != want || within.Cost != want || within.ReadOnly {
			t.Errorf("%s: %+v, and %+v in a transaction", text, alone, within)
		}
	}
	if got := transaction.describeProtobuf([]byte{0x12, 0x7f}); got.Cost != 1 {
		t.Errorf("a malformed request: %+v", got)
	}
	list, _ := proto.Marshal(txnOf(listOp))
	inGroups := slices.Concat([]byte{0x13, 0x23}, list, []byte{0x24, 0x14}) // as success and request_txn
	if got := transaction.describeProtobuf(inGroups); got.Cost != 1 || got.ReadOnly {
		t.Errorf("nested groups: %+v", got)
	}
}

func TestRangesTellListsApart(t *testing.T) {
	hash := func(key, end string, limit, revision int64) uint64 {
		r := &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end), Limit: limit, Revision: revision}
		if alone, inTxn := describeKV("Range", r), describeKV("Txn", txnOf(rangeOp(r))); alone != inTxn {
			t.Errorf("%v: %+v, but %+v in a transaction", r, alone, inTxn)
		}
		return describeKV("Range", r).Ranges
	}
	if hash("a", "z", 500, 0) != hash("m", "z", 500, 7) {
		t.Error("the pages of one list differ")
	}
	if describeKV("Txn", txnOf(listOp)).Ranges == describeKV("Txn", txnOf(listOp, putOp)).Ranges {
		t.Error("a write is taken for the list that it contains")
	}
	others := []uint64{0, hash("a", "z", 0, 0), hash("y", "z", 0, 0), hash("a", "b", 0, 0), hash("a", "z", 1, 0)}
	if slices.Sort(others); len(slices.Compact(others)) != 5 || hash("a", "", 0, 0) != 0 {
		t.Errorf("different requests have the hashes %v", others)
	}
}

func TestSearchForAPredecessorIsPatient(t *testing.T) {
	search := &pb.RangeRequest{Key: someKey, RangeEnd: someKey, Limit: 1, MaxCreateRevision: 7,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND}
	if got := describeKV("Range", search); !got.Patient {
		t.Errorf("%+v", got)
	}
}

// A transaction that may write must never count as one that only reads, because it could be rejected after its write.
func FuzzDescribeTxn(f *testing.F) {
	for _, txn := range []*pb.TxnRequest{txnOf(listOp), txnOf(listOp, nested(getOp, putOp))} {
		encoded, _ := proto.Marshal(txn)
		f.Add(encoded)
	}
	var writes func(txn *pb.TxnRequest) bool
	writes = func(txn *pb.TxnRequest) bool {
		return slices.ContainsFunc(slices.Concat(txn.GetSuccess(), txn.GetFailure()), func(op *pb.RequestOp) bool {
			return op.GetRequestPut() != nil || op.GetRequestDeleteRange() != nil || writes(op.GetRequestTxn())
		})
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		r, txn := transaction.describeProtobuf(encoded), new(pb.TxnRequest)
		if r.Cost < 1 || (r.ReadOnly && proto.Unmarshal(encoded, txn) == nil && writes(txn)) {
			t.Errorf("%+v for %v", r, txn)
		}
	})
}
