package etcdapi

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
)

// encodeWatchResponse encodes a response as call.send does.
func encodeWatchResponse(t *testing.T, message proto.Message) []byte {
	b, err := proto.Marshal(message)
	if err != nil {
		t.Fatal(err)
	}
	if tailed, ok := message.(rpc.TailedMessage); ok {
		size := len(b) + tailed.TailSize()
		if b = tailed.AppendTail(b); len(b) != size {
			t.Fatalf("%d bytes, and %d were announced", len(b), size)
		}
	}
	return b
}

func decodeWatchResponse(t *testing.T, message proto.Message) *pb.WatchResponse {
	res := new(pb.WatchResponse)
	if err := proto.Unmarshal(encodeWatchResponse(t, message), res); err != nil {
		t.Fatal(err)
	}
	return res
}

func TestEventsHaveTheBytesOfProtobuf(t *testing.T) {
	put := func(revision client.Revision, valueBytes int, lease client.LeaseID, previous *client.Event) client.Event {
		return client.Event{Previous: previous, KeyValue: client.KeyValue{Key: []byte("key"), Value: make([]byte, valueBytes), Revision: revision,
			KeyMeta: client.KeyMeta{CreateRevision: 2, Version: uint64(revision), Lease: lease}}}
	}
	events := []client.Event{put(2, 0, 0, nil), put(3, 127, 7, new(put(2, 0, 0, nil))), put(300, 128, 1<<63, new(put(3, 20_000, 7, nil))),
		{KeyValue: client.KeyValue{Key: []byte("key"), Revision: 1 << 40}, Deleted: true, Previous: new(put(300, 1, 0, nil))}}
	for _, compacted := range []client.Revision{0, 3} {
		want := &pb.WatchResponse{WatchId: 5, Fragment: true}
		for _, e := range events {
			out := &mvccpb.Event{Kv: toKeyValue(e.KeyValue)}
			if e.Deleted {
				out.Type = mvccpb.Event_DELETE
			}
			if e.Previous != nil && e.Revision > compacted {
				out.PrevKv = toKeyValue(e.Previous.KeyValue)
			}
			want.Events = append(want.Events, out)
		}
		for _, list := range []eventList{{events: events}, encodeEvents(events)} {
			got := &eventsResponse{WatchResponse: &pb.WatchResponse{WatchId: 5, Fragment: true}, list: list, compacted: compacted}
			if !bytes.Equal(encodeWatchResponse(t, got), encodeWatchResponse(t, want)) {
				t.Errorf("compacted up to %d, shared %t: %v, want %v", compacted, list.encoded != nil, decodeWatchResponse(t, got), want)
			}
		}
	}
}
