package server_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// Each node has a watch through both of its watch routers. They get the values of its replicas, and a serializable
// read that follows an event has its write.
func TestWatchesOnEveryNodeReadLocalValues(t *testing.T) {
	cputest.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cluster := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4})
	kvs := kvOfNodes(t, cluster)
	watches := make([][]clientv3.WatchChan, len(kvs))
	for node, address := range cluster.Endpoints {
		watches[node] = firstAndLateWatch(ctx, t, address)
	}
	previous := map[byte][]byte{}
	for i := range 60 {
		key, value := []byte{byte(i%8*32 + 1)}, bytes.Repeat([]byte{byte(i)}, 4096)
		put, err := kvs[i%3].Put(ctx, &etcdpb.PutRequest{Key: key, Value: value})
		if err != nil {
			t.Fatal(err)
		}
		for node, kv := range kvs {
			for _, watch := range watches[node] {
				res := <-watch
				if len(res.Events) != 1 {
					t.Fatalf("put %d on node %d: %d events, %v", i, node, len(res.Events), res.Err())
				}
				e := res.Events[0]
				if e.Kv.ModRevision != put.Header.Revision || !bytes.Equal(e.Kv.Value, value) ||
					!bytes.Equal(e.PrevKv.GetValue(), previous[key[0]]) {
					t.Fatalf("put %d on node %d: revision %d has a wrong event", i, node, e.Kv.ModRevision)
				}
				got, err := kv.Range(ctx, &etcdpb.RangeRequest{Key: key, Serializable: true})
				if err != nil || len(got.Kvs) != 1 || got.Kvs[0].ModRevision != put.Header.Revision {
					t.Fatalf("put %d on node %d: a read after the event misses it: %v", i, node, err)
				}
			}
		}
		previous[key[0]] = value
	}
	status, err := pb.NewClusterClient(cluster.Conn()).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var localBytes float64
	for _, n := range status.NodeInfos {
		localBytes += n.Counters["watch_local_value_bytes_total"]
	}
	if localBytes == 0 {
		t.Error("no node has read a value from its own replica")
	}
}

// firstAndLateWatch returns the first and the 21st watch of a new connection, which both have all keys.
func firstAndLateWatch(ctx context.Context, t *testing.T, address string) []clientv3.WatchChan {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	watch := func(key string, options ...clientv3.OpOption) clientv3.WatchChan {
		w := c.Watch(ctx, key, append(options, clientv3.WithPrevKV(), clientv3.WithCreatedNotify())...)
		if res := <-w; !res.Created {
			t.Fatalf("the watch of %q: %v", key, res.Err())
		}
		return w
	}
	first := watch("\x00", clientv3.WithFromKey())
	for i := range 19 {
		watch(fmt.Sprint("quiet", i))
	}
	return []clientv3.WatchChan{first, watch("\x01", clientv3.WithFromKey())} // another range, or they would share
}
