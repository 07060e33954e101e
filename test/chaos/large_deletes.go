package main

// Two clients fill a range of their own again and again, with more keys than one command deletes. One deletes the range, and the
// other revokes the keys' lease. Readers note what they see. large_deletes_check.go compares all of that with the events of a watch.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// bulkKeys is the number of keys of a full range. They lie in bulkShards shards at first.
	bulkKeys      = shard.DeleteRangeMax * 6 / 5
	bulkShards    = 3
	bulkBatchKeys = bulkKeys / 4
	// bulkPause is the longest time for which a range stays full, and empty.
	bulkPause     = time.Second
	bulkReadPause = 50 * time.Millisecond
	// bulkLeaseTTL outlasts the run.
	bulkLeaseTTL = 24 * time.Hour
	// leaseSearchPatience is how long the end of a lease waits for a shard. Then the keys of the other shards go first.
	leaseSearchPatience = 5 * time.Second
)

// bulkPrefixes begin the keys of the range that is deleted, and of the one with leases.
var bulkPrefixes = [...]string{deletedRange: "\x90deleted/", leasedRange: "\xb0leased/"}

const deletedRange, leasedRange = 0, 1

func bulkKey(bulk, i int) []byte { return fmt.Appendf(nil, "%s%04d", bulkPrefixes[bulk], i) }

func bulkSpan(bulk int) (start, end []byte) {
	return []byte(bulkPrefixes[bulk]), []byte(bulkPrefixes[bulk] + "\xff")
}

// bulkSplitKeys returns the first keys of the shards of both ranges. The first and the last shard of a range also have other keys.
func bulkSplitKeys() (keys [][]byte) {
	for bulk := range bulkPrefixes {
		for i := 1; i < bulkShards; i++ {
			keys = append(keys, bulkKey(bulk, i*bulkKeys/bulkShards))
		}
	}
	return keys
}

// awaitLargeDeletes waits until the cluster has them. It reports false if the clients stop first.
func (w *worker) awaitLargeDeletes() bool {
	for !w.stopped.Load() && !w.newestVersion.Load() {
		time.Sleep(bulkReadPause)
	}
	return !w.stopped.Load()
}

// rest waits for a random time, or until the clients stop.
func (w *worker) rest(longest time.Duration) {
	for end := time.Now().Add(randomDuration(w.rnd, 0, longest)); time.Now().Before(end) && !w.stopped.Load(); {
		w.pause()
	}
}

// persist calls f until it succeeds. It reports false if the clients stop first.
func (w *worker) persist(f func(context.Context) error) bool {
	for ; !w.stopped.Load(); w.rest(4 * bulkReadPause) {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		err := f(ctx)
		if cancel(); err == nil {
			return true
		}
	}
	return false
}

// fillRange writes all keys of a range, with the number of the round as their value.
func (w *worker) fillRange(bulk, round int, lease client.LeaseID) {
	for first := 0; first < bulkKeys; first += bulkBatchKeys {
		var b client.BatchRequest
		for i := first; i < first+bulkBatchKeys; i++ {
			put := client.PutOp(bulkKey(bulk, i), []byte(strconv.Itoa(round)))
			put.Lease = lease
			b.Then = append(b.Then, put)
		}
		w.persist(func(ctx context.Context) error {
			_, err := w.client.Batch(ctx, b)
			return err
		})
	}
}

// deleteRanges fills and deletes a range. Every fourth caller gives up within milliseconds.
func (w *worker) deleteRanges() {
	deletes := []func(context.Context) (deletion, error){w.deleteNatively, w.deleteWithEtcd, w.deleteInEtcdTxn}
	for round := 0; w.awaitLargeDeletes(); round++ {
		w.fillRange(deletedRange, round, 0)
		w.rest(bulkPause)
		timeout := opTimeout
		if w.rnd.IntN(4) == 0 {
			timeout = randomDuration(w.rnd, 0, 5*think)
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if d, err := deletes[round%len(deletes)](ctx); err == nil && d.keys > 0 {
			w.largeDeletes.answered = append(w.largeDeletes.answered, d)
		}
		cancel()
		w.rest(bulkPause)
	}
}

func (w *worker) deleteNatively(ctx context.Context) (deletion, error) {
	start, end := bulkSpan(deletedRange)
	res, err := w.client.DeleteRange(ctx, start, end)
	return deletion{revision: res.Revision, keys: int(res.Deleted)}, err
}

func (w *worker) deleteWithEtcd(ctx context.Context) (deletion, error) {
	res, err := w.etcd.Delete(ctx, bulkPrefixes[deletedRange], clientv3.WithPrefix())
	if err != nil {
		return deletion{}, err
	}
	return deletion{revision: shard.Revision(res.Header.Revision), keys: int(res.Deleted)}, nil
}

// deleteInEtcdTxn also writes a key of another shard.
func (w *worker) deleteInEtcdTxn(ctx context.Context) (deletion, error) {
	const key = "\xd0last delete"
	res, err := w.etcd.Txn(ctx).Then(clientv3.OpDelete(bulkPrefixes[deletedRange], clientv3.WithPrefix()), clientv3.OpPut(key, w.value())).Commit()
	if err != nil {
		return deletion{}, err
	}
	revision := shard.Revision(res.Header.Revision)
	w.watchers.acknowledged.Store(revision, key)
	return deletion{revision: revision, keys: int(res.Responses[0].GetResponseDeleteRange().Deleted)}, nil
}

// revokeLeases fills a range with the keys of a lease, and revokes it. The next round begins when that has succeeded.
func (w *worker) revokeLeases() {
	for round := 0; w.awaitLargeDeletes(); round++ {
		var lease client.Lease
		w.persist(func(ctx context.Context) (err error) {
			lease, err = w.client.Grant(ctx, bulkLeaseTTL)
			return err
		})
		w.fillRange(leasedRange, round, lease.ID)
		w.rest(bulkPause)
		began := time.Now()
		revoked := w.persist(func(ctx context.Context) error {
			if err := w.client.Revoke(ctx, lease.ID); !errors.Is(err, client.ErrLeaseNotFound) {
				return err
			}
			return nil
		})
		if !revoked || time.Since(began) >= leaseSearchPatience {
			w.largeDeletes.slowRevokes = append(w.largeDeletes.slowRevokes, strconv.Itoa(round))
		}
		w.rest(bulkPause)
	}
}

// countRanges counts the keys of both ranges in the latest state.
func (w *worker) countRanges() {
	for ; w.awaitLargeDeletes(); w.rest(4 * bulkReadPause) {
		c := rangeCount{bulk: w.rnd.IntN(len(bulkPrefixes))}
		o := client.ScanOptions{KeysOnly: true, At: &c.revision, PageRows: bulkBatchKeys + w.rnd.IntN(bulkKeys)}
		o.Start, o.End = bulkSpan(c.bulk)
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		digest, err := digestScan(ctx, w.client, o)
		if cancel(); err == nil {
			c.keys = digest.rows
			w.largeDeletes.counts = append(w.largeDeletes.counts, c)
		}
	}
}

// pursueDeletes reads the first key of a range, which a sweep reaches first. As soon as that is gone, it reads a key of the last shard.
func (w *worker) pursueDeletes(bulk int) {
	get := func(i int) (client.KeyValue, error) {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		return w.client.Get(ctx, bulkKey(bulk, i))
	}
	var seen shard.Revision
	for ; w.awaitLargeDeletes(); w.pause() {
		switch first, err := get(0); {
		case err == nil:
			seen = first.Revision
		case errors.Is(err, client.ErrNotFound) && seen != 0:
			if other, err := get(bulkKeys - 1 - w.rnd.IntN(bulkKeys/bulkShards)); err == nil {
				w.largeDeletes.survivors[bulk] = append(w.largeDeletes.survivors[bulk], survivor{gone: seen, found: other.Revision})
			}
			seen = 0
		}
		w.pause()
	}
}
