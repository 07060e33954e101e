package kubernetes

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// FuzzWatchResponse compares the decoder with protobuf's, after it has held another response.
func FuzzWatchResponse(f *testing.F) {
	encode := func(t testing.TB, response *pb.WatchResponse) []byte {
		message, err := proto.Marshal(response)
		if err != nil {
			t.Fatal(err)
		}
		return message
	}
	kv := &mvccpb.KeyValue{Key: []byte("key"), CreateRevision: 1, ModRevision: 2, Version: 3, Value: []byte("value"), Lease: -4}
	full := encode(f, &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 7}, Events: []*mvccpb.Event{{Type: mvccpb.Event_DELETE, Kv: kv, PrevKv: kv}, {Kv: kv}}})
	f.Add(full)
	f.Add(full[:len(full)-1])
	f.Add(encode(f, &pb.WatchResponse{Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{}}}}))
	f.Add(encode(f, &pb.WatchResponse{WatchId: -1, Canceled: true, CompactRevision: 5, CancelReason: "compacted"}))
	f.Fuzz(func(t *testing.T, message []byte) {
		if first, err := decodeField(message); err == nil && len(first.encoded) == 0 {
			t.Fatal("a field has no bytes")
		}
		var c watchCodec
		var got, want pb.WatchResponse
		if err := c.decodeResponse(full, &got); err != nil {
			t.Fatal(err)
		}
		_ = c.decodeResponse(message, &got) // must not panic
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(message, &want) != nil {
			return
		}
		if err := c.decodeResponse(encode(t, &want), &got); err != nil || !proto.Equal(&got, &want) {
			t.Fatalf("%v, %v; want %v", &got, err, &want)
		}
	})
}
