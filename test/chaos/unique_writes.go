package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// uniqueKeyClients is the number of clients that write every key only once.
const uniqueKeyClients = 4

// uniqueWrites has the results of writes to keys that are written only once: by client, in order.
// Each client appends its own results. They are read after all clients have stopped.
type uniqueWrites struct {
	results [uniqueKeyClients][]writeResult
	lost    int
}

// writeResult is the result of one write. revision is not 0 if the write was acknowledged.
type writeResult struct {
	revision     shard.Revision
	undetermined bool
}

func uniqueKey(k, n int) string { return fmt.Sprintf("%sl/%d/%06d", rangePrefix(n%keyRanges), k, n) }

// uniqueValue returns the value of a key. It has some hundred to some thousand bytes, so that
// moving a replica takes some work. A few are larger than a block of the WAL. Half of the values are random, so
// that their log entries are not compressed.
func uniqueValue(key string, k, n int) []byte {
	random := rand.New(rand.NewPCG(uint64(k), uint64(n)))
	size := 256 + random.IntN(4<<10)
	if n%64 == 63 {
		size = 32<<10 + 16*size
	}
	value := bytes.Repeat([]byte(key+"|"), 1+size/len(key))
	if random.IntN(2) == 0 {
		for i := len(key) + 1; i < len(value); i++ {
			value[i] = 'a' + byte(random.IntN(26))
		}
	}
	return value
}

// writeUniqueKeys writes one key after the other.
func (w *worker) writeUniqueKeys(k int) {
	for n := 0; !w.stopped.Load(); n++ {
		key := uniqueKey(k, n)
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		rev, err := w.client.Put(ctx, []byte(key), uniqueValue(key, k, n))
		cancel()
		w.uniqueWrites.results[k] = append(w.uniqueWrites.results[k], writeResult{rev, errors.Is(err, shard.ErrUndetermined)})
		w.countResult(n%keyRanges, err)
		w.pause()
		time.Sleep(think)
	}
}

// count returns the number of writes, and how many were acknowledged.
func (u *uniqueWrites) count() (all, acknowledged int) {
	for _, entries := range u.results {
		all += len(entries)
		for _, e := range entries {
			if e.revision != 0 {
				acknowledged++
			}
		}
	}
	return all, acknowledged
}

// checkUniqueWrites compares what the cluster has with the results.
func (wl *workload) checkUniqueWrites(ctx context.Context) error {
	held := map[string]client.KeyValue{}
	for keyRange := range keyRanges {
		start := []byte(rangePrefix(keyRange) + "l/")
		for kv, err := range wl.clients[0].Scan(ctx, client.ScanOptions{Start: start, End: append(bytes.Clone(start), 0xff), PageRows: 500}) {
			if err != nil {
				return err
			}
			kv.Key = bytes.Clone(kv.Key)
			held[string(kv.Key)] = kv
		}
	}
	wl.uniqueWrites.compare(held, wl.failures)
	return nil
}

// compare reports every difference. It removes the entries of held.
func (u *uniqueWrites) compare(held map[string]client.KeyValue, fs *failures) {
	for k, entries := range u.results {
		for n, e := range entries {
			key := uniqueKey(k, n)
			kv, there := held[key]
			delete(held, key)
			switch {
			case e.revision != 0 && !there:
				u.lost++
				fs.fail("an acknowledged write is lost: %q of revision %d", key, e.revision)
			case e.revision != 0 && kv.Revision != e.revision:
				fs.fail("%q was acknowledged with revision %d and has %d", key, e.revision, kv.Revision)
			case e.revision == 0 && !e.undetermined && there:
				fs.fail("a write that was refused took effect: %q has revision %d", key, kv.Revision)
			case there && !bytes.Equal(kv.Value, uniqueValue(key, k, n)):
				fs.fail("%q has a value of %d bytes that was never written", key, len(kv.Value))
			}
		}
	}
	for key := range held {
		fs.fail("the cluster holds %q, which was never written", key)
	}
}
