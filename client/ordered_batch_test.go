package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// Reads, counts and watches see each revision of an ordered batch as if it had been a write of its own.
func TestRevisionsWithinAnOrderedBatch(t *testing.T) {
	for _, shards := range []int{1, 4} {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			t.Parallel()
			ctx, c := t.Context(), clustertest.Start(t, clustertest.Config{Shards: shards}).Client()
			var load client.BatchRequest
			const keys, writes = 8, 12 // the first four keys are written twice
			for i := range writes {
				put := client.PutOp([]byte{byte(255 - i%keys*32)}, []byte{byte(i)})
				put.NextRevision = true
				load.Then = append(load.Then, put)
			}
			live := must(c.Watch(ctx, client.WatchOptions{}))
			defer live.Close()
			once := client.WithOperation(must(c.NewOperation(ctx)))
			res := must(c.Batch(ctx, load, once))
			first, last := res.Revision, res.Results[writes-1].Revision
			if next := must(c.Put(ctx, []byte("next"), nil)); last != first+writes-1 || next <= last {
				t.Fatalf("the batch has revisions %d to %d, and the next write %d", first, last, next)
			}
			if again := must(c.Batch(ctx, load, once)); again.Revision != first {
				t.Errorf("the repetition has revision %d, not %d", again.Revision, first)
			}
			for i := range client.Revision(writes) {
				kv := must(c.GetAt(ctx, load.Then[i].Key, first+i))
				if kv.Value[0] != byte(i) || kv.CreateRevision != first+i%keys || kv.Version != uint64(1+i/keys) {
					t.Errorf("write %d of a batch at %d: %+v", i, first, kv)
				}
				if n := must(c.Count(ctx, nil, nil, first+i)); n != int64(min(i+1, keys)) {
					t.Errorf("%d keys after write %d", n, i)
				}
			}
			resumed := must(c.Watch(ctx, client.WatchOptions{From: first + 5}))
			defer resumed.Close()
			for from, w := range map[int]*client.Watcher{0: live, 5: resumed} {
				var events []client.Event
				for len(events) < writes-from {
					events = slices.Concat(events, must(w.Next()).Events)
				}
				for i, e := range events[:writes-from] {
					if e.Revision != first+client.Revision(from+i) || e.Value[0] != byte(from+i) {
						t.Errorf("event %d of the watch from write %d: %+v", i, from, e)
					}
				}
			}
		})
	}
}

func TestBatchesBeforeVersion16(t *testing.T) {
	ctx, c := t.Context(), clustertest.Start(t, clustertest.Config{Version: clusterversion.V15}).Client()
	key, second := []byte("n"), client.PutOp([]byte("b"), nil)
	second.NextRevision = true
	lease := client.WithLease(must(c.Grant(ctx, client.LeaseTTLMin*100)).ID)
	for _, then := range [][]client.BatchOp{{client.PutOp(key, nil), second}, {client.AddOp(key, 1)}} {
		_, err := c.Batch(ctx, client.BatchRequest{Then: then}, lease)
		if !errors.As(err, new(*client.InvalidError)) || !strings.Contains(err.Error(), "upgrade finalize") {
			t.Errorf("%+v: %v", then, err)
		}
	}
	createOrAdd := client.BatchRequest{Compares: []client.Compare{{Key: key, If: client.IfAbsent()}},
		Then: []client.BatchOp{client.PutOp(key, []byte("1"))}, Else: []client.BatchOp{client.AddOp(key, 1)}}
	must(c.Batch(ctx, createOrAdd, lease))
	if sum := must(c.Batch(ctx, createOrAdd, lease)).Results[0].Sum; sum != 2 {
		t.Errorf("an add that cannot create its key has the sum %d", sum)
	}
}
