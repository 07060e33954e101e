// Command mergeclient keeps a client of an earlier commit and its watch open while today's command line merges shards and deletes
// many keys. It panics at the first wrong answer.
//
//	mergeclient ADDRESS KILORAFT
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	"github.com/kiloraft/kiloraft/client"
)

const keys = 3000

var ctx = context.Background()

func key(i int) []byte { return fmt.Appendf(nil, "k/%04d", i) }

func main() {
	today("shard", "split", "--at", "k/0750", "--at", "k/1500", "--at", "k/2250")
	c := must(client.Open(ctx, client.Options{Endpoints: []string{os.Args[1]}}))
	defer c.Close()
	// The buffer is far smaller than the revision of the large delete.
	w := must(c.Watch(ctx, client.WatchOptions{Start: key(0), End: key(keys), BufferBytes: 16 << 10}))
	defer w.Close()
	fill(c, w)

	// Each call is the first that uses the routes from before a merge.
	today("shard", "merge", "--at", "k/0750")
	batch := must(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(key(749), nil), client.PutOp(key(750), nil)}}))
	expect("revisions of a batch across the former border", revisions(w, 2), []client.Revision{batch.Revision})
	today("shard", "merge", "--at", "k/2250")
	expect("rows of a scan", count(c), keys)

	today("kv", "del-range", "--prefix", "k/")
	expect("rows after the large delete", count(c), 0)
	res := must(w.Next())
	expect("events in the response with the large delete", len(res.Events), keys)
	expect("the revision of its last event", res.Events[keys-1].Revision, res.Events[0].Revision)

	fill(c, w)
	today("shard", "merge", "--at", "k/1500")
	deleted := must(c.DeleteRange(ctx, key(0), key(keys)))
	expect("keys of the client's own delete", deleted.Deleted, keys)
	steps := revisions(w, keys)
	expect("its last revision", steps[len(steps)-1], deleted.Revision)
}

func fill(c *client.Client, w *client.Watcher) {
	pairs := make([]client.KeyValue, keys)
	for i := range pairs {
		pairs[i].Key = key(i)
	}
	_, errs := c.MultiPut(ctx, pairs)
	expect("errors of the puts", errs, []error(nil))
	revisions(w, keys)
}

// revisions reads some events, and returns their different revisions.
func revisions(w *client.Watcher, events int) (list []client.Revision) {
	for events > 0 {
		for _, e := range must(w.Next()).Events {
			if events--; len(list) == 0 || list[len(list)-1] != e.Revision {
				list = append(list, e.Revision)
			}
		}
	}
	expect("events too many", -events, 0)
	return list
}

func count(c *client.Client) (rows int) {
	for _, err := range c.Scan(ctx, client.ScanOptions{Start: key(0), End: key(keys)}) {
		rows += must(1, err)
	}
	return rows
}

func today(args ...string) {
	if out, err := exec.Command(os.Args[2], append(args, "--endpoints", os.Args[1], "--timeout", "1m")...).CombinedOutput(); err != nil {
		panic(fmt.Sprintf("kiloraft %v: %v: %s", args, err, out))
	}
}

func expect(what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		panic(fmt.Sprintf("%s: %v, want %v", what, got, want))
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
