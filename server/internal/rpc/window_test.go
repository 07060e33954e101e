package rpc

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/overload"
)

func TestCostOfRequests(t *testing.T) {
	key := []byte("k")
	put := &pb.PutRequest{Key: key, Value: key}
	puts := slices.Repeat([]*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}, 100)
	for _, c := range []struct {
		method  string
		request proto.Message
		want    int
	}{
		{"Range", &pb.RangeRequest{Key: key, Limit: 1, Serializable: true}, 1},
		{"Range", &pb.RangeRequest{Key: key, RangeEnd: key}, overload.RangeKeys},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: key}, overload.RangeKeys},
		{"Put", put, 1},
		{"Put", &pb.PutRequest{Key: key, Value: make([]byte, 1<<20)}, 513},
		{"Txn", &pb.TxnRequest{}, 1},
		{"Txn", &pb.TxnRequest{Success: puts}, 100},
	} {
		encoded, _ := proto.Marshal(c.request)
		if got := requestShapes["/etcdserverpb.KV/"+c.method].costOfProtobuf(encoded); got != c.want {
			t.Errorf("%s of %d bytes: %d, want %d", c.method, len(encoded), got, c.want)
		}
	}
	for text, want := range map[string]int{`{"key":"YQ=="}`: 1, `{"range_end":"YQ=="}`: 32, `{"rangeEnd":"YQ=="}`: 32} {
		if got := keyOrRange.costOfJSON([]byte(text), 1); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
	if got := keyList.costOfProtobuf([]byte{0x12, 0x7f}); got != 1 {
		t.Errorf("a malformed request: %d", got)
	}
}
