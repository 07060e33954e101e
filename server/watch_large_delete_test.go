package server

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// With their previous values the events exceed the buffer of etcd's watches. Those of one node share a watcher before and after.
func TestEveryWatcherGetsALargeDelete(t *testing.T) {
	cputest.Long(t)
	const keys, valueBytes, bufferBytes = 3000, 3000, 100 << 10
	x := newQuietTest(t)
	keyOf := func(n int) []byte { return fmt.Appendf(nil, "k/%07d", n) }
	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Shard: 2, Keys: [][]byte{keyOf(1), keyOf(keys * 2 / 3)}}))
	for start := 0; start < keys; start += 500 {
		var puts []client.BatchOp
		for n := start; n < start+500; n++ {
			puts = append(puts, client.PutOp(keyOf(n), make([]byte, valueBytes)))
		}
		x.commit(puts...)
	}
	from := succeed(x.Revision(x.ctx)) + 1

	// Each of these returns its next events.
	watchers := map[string]func() []client.Event{}
	for name, fragments := range map[string]bool{"native": false, "native with fragments": true} {
		w := x.watch(client.WatchOptions{Start: []byte("k/"), From: from, Previous: true, BufferBytes: bufferBytes, Fragments: fragments})
		watchers[name] = func() []client.Event {
			res := succeed(w.Next())
			if size := len(res.Events) * valueBytes; fragments && size > 3*bufferBytes || !fragments && res.Fragment {
				t.Errorf("%s: a response has %d bytes; it is a fragment: %t", name, size, res.Fragment)
			}
			return res.Events
		}
	}
	ctx, cancel := context.WithTimeout(x.ctx, time.Minute)
	defer cancel()
	for name, options := range map[string][]clientv3.OpOption{"etcd": nil, "etcd again": nil, "etcd with fragments": {clientv3.WithFragment()}} {
		responses := x.etcd.Watch(ctx, "k/", append(options, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(int64(from)))...)
		watchers[name] = func() (events []client.Event) {
			res := <-responses
			if len(res.Events) == 0 || res.Events[0].Type == clientv3.EventTypeDelete && len(res.Events) < keys {
				t.Fatalf("%s: a response has %d events: %v", name, len(res.Events), res.Err())
			}
			for _, e := range res.Events {
				event := client.Event{KeyValue: client.KeyValue{Key: e.Kv.Key, Revision: client.Revision(e.Kv.ModRevision)}, Deleted: e.Type == clientv3.EventTypeDelete}
				if e.PrevKv != nil {
					event.Previous = &client.Event{KeyValue: client.KeyValue{Value: e.PrevKv.Value}}
				}
				events = append(events, event)
			}
			return events
		}
	}

	deleted := client.Revision(succeed(x.etcd.Delete(x.ctx, "k/", clientv3.WithPrefix())).Header.Revision)
	last := client.Revision(x.put(string(keyOf(0))))
	for name, next := range watchers {
		var events []client.Event
		for len(events) == 0 || events[len(events)-1].Revision < last {
			events = append(events, next()...)
		}
		if len(events) != keys+1 {
			t.Fatalf("%s: %d events", name, len(events))
		}
		for n, e := range events[:keys] {
			if !e.Deleted || e.Revision != deleted || !bytes.Equal(e.Key, keyOf(n)) || len(e.Previous.Value) != valueBytes {
				t.Fatalf("%s: event %d is for %s at revision %d", name, n, e.Key, e.Revision)
			}
		}
	}
}
