package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// longBatch puts the first keys if all of them are absent, and gets them otherwise.
func (r largeRange) longBatch(keys int) (b client.BatchRequest) {
	for i := range keys {
		b.Compares = append(b.Compares, client.Compare{Key: r.key(i), If: client.IfAbsent()})
		b.Then, b.Else = append(b.Then, client.PutOp(r.key(i), nil)), append(b.Else, client.GetOp(r.key(i)))
	}
	return b
}

func TestLongBatches(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const n = shard.BatchListMax
	r, ctx := allKeys(t, 2), t.Context()
	if _, err := r.Batch(ctx, r.longBatch(n+1)); shard.RefusedInput(err) != shard.InputBatch {
		t.Errorf("one operation too many: %v", err)
	}
	b := r.longBatch(n)
	b.Then[0].Key = []byte("\xff") // so the first shard prepares both lists
	written := must(r.Batch(ctx, b)).Revision
	r.expect(written, 0, n)
	if res := must(r.Batch(ctx, b)); res.Held || res.Results[n-1].Revision != written {
		t.Errorf("the second time the compares hold: %v; the last get finds %+v", res.Held, res.Results[n-1])
	}

	// Each scan would pass all the deleted keys.
	first := client.ScanOp(r.key(0), r.key(n))
	first.Limit = 1
	ops := slices.Repeat([]client.BatchOp{first}, n)
	for i := range n / 2 {
		ops[i] = client.DeleteOp(r.key(i))
	}
	if _, err := r.Batch(ctx, client.BatchRequest{Then: ops}); !errors.Is(err, client.ErrRangeTooWide) {
		t.Errorf("scans after deletes: %v", err)
	}

	r.expect(must(r.Transact(ctx, func(tx *client.Tx) error {
		_, err := tx.DeleteRange(r.key(0), r.key(n))
		for i := 0; i < n && err == nil; i++ {
			err = tx.Put(r.key(i), nil)
		}
		return err
	})), n, n+1)
}

func TestLongestTransactionIsOneRevision(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const n = shard.BatchListMax
	c, ctx := allKeys(t, 16), t.Context()
	for _, shards := range []int{1, 16} {
		key := func(i int) []byte { return fmt.Appendf([]byte{byte(i%shards*16 + 8)}, "/%d/%05d", shards, i) }
		watcher := must(c.Watch(ctx, client.WatchOptions{}))
		revision := must(c.Transact(ctx, func(tx *client.Tx) error {
			for i := range n {
				if _, err := tx.Get(key(i)); !errors.Is(err, client.ErrNotFound) {
					return fmt.Errorf("key %d is not absent: %w", i, err)
				}
				if err := tx.Put(key(i), make([]byte, 300)); err != nil {
					return err
				}
			}
			return nil
		}))
		events := must(watcher.Next()).Events
		if len(events) != n || events[0].Revision != revision || events[n-1].Revision != revision {
			t.Errorf("in %d shards: the watch has %d events", shards, len(events))
		}
		watcher.Close()
	}
}

func TestLongestBatchesNeedFinalization(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const n = 10_000
	cluster := clustertest.Start(t, clustertest.Config{Shards: 2, Version: clusterversion.V14})
	r, ctx := largeRange{Client: cluster.Client(), t: t}, t.Context()
	_, err := r.Batch(ctx, r.longBatch(n+1))
	if shard.RefusedInput(err) != shard.InputBatch || !strings.Contains(err.Error(), "kiloraft upgrade finalize") {
		t.Errorf("one operation too many: %v", err)
	}
	r.expect(must(r.Batch(ctx, r.longBatch(n))).Revision, 0, n)

	// The commit names the deleted keys at first, and deletes their range when that is refused.
	r.expect(must(r.Transact(ctx, func(tx *client.Tx) error {
		_, err := tx.DeleteRange(r.key(0), r.key(n))
		for i := n; i < n+2*shard.BatchOpsMax && err == nil; i++ {
			err = tx.Put(r.key(i), nil)
		}
		return err
	})), n, 2*shard.BatchOpsMax)
}
