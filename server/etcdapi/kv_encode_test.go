package etcdapi

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
)

func TestRangeTailIsEncodedAsProtobufDoes(t *testing.T) {
	rows := []client.KeyValue{
		{Key: []byte("a"), Revision: 2, KeyMeta: client.KeyMeta{CreateRevision: 2, Version: 1}},
		{Key: []byte("b"), Value: make([]byte, 300), Revision: 1 << 40, KeyMeta: client.KeyMeta{CreateRevision: 3, Version: 200, Lease: 1 << 62}},
		{Key: []byte("c"), Value: []byte("v"), Revision: 9, KeyMeta: client.KeyMeta{CreateRevision: 9, Version: 1}},
	}
	for _, x := range []struct {
		tail rangeTail
		want *pb.RangeResponse
	}{
		{rangeTail{}, &pb.RangeResponse{}},
		{rangeTail{count: 1000}, &pb.RangeResponse{Count: 1000}},
		{rangeTail{[][]client.KeyValue{rows[:2], rows[2:]}, 1, 4}, &pb.RangeResponse{Kvs: toKeyValues(rows), More: true, Count: 4}},
	} {
		want, err := proto.Marshal(x.want)
		if got := x.tail.AppendTail(nil); err != nil || !bytes.Equal(got, want) || x.tail.TailSize() != len(want) {
			t.Errorf("%v: %x in %d bytes, want %x: %v", x.want, got, x.tail.TailSize(), want, err)
		}
	}
}
