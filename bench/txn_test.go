package bench

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// batchClient passes every batch to a function.
type batchClient struct {
	Client
	batch func(client.BatchRequest)
}

func (c batchClient) Batch(_ context.Context, b client.BatchRequest, _ ...client.CallOption) (client.BatchResult, error) {
	c.batch(b)
	return client.BatchResult{}, nil
}

func TestTransfersSpanShards(t *testing.T) {
	for _, d := range Distributions {
		for _, keys := range []uint64{2, 3, 1000} {
			for _, parts := range []int{2, 3, 7, 48} {
				c := config(Transfer)
				c.Distribution, c.Keys, c.Prefix = d, keys, "p/"
				splits := c.SplitKeys(parts)
				partOf := func(key []byte) int {
					return len(slices.DeleteFunc(slices.Clone(splits), func(split []byte) bool { return bytes.Compare(split, key) > 0 }))
				}
				o := newExecutor(newTestRun(&c, batchClient{batch: func(b client.BatchRequest) {
					if len(b.Then) != 2 || partOf(b.Then[0].Key) == partOf(b.Then[1].Key) || bytes.Equal(b.Then[0].Value, b.Then[1].Value) {
						t.Errorf("%s, %d keys in %d parts: batch %+v", d, keys, parts, b.Then)
					}
				}}), 0)
				for range 200 {
					o.execute(context.Background())
				}
			}
		}
	}
}

func TestBothHalvesHaveHotKeys(t *testing.T) {
	const transfers = 10_000
	counts := [2]map[string]int{{}, {}}
	c := config(Transfer)
	c.Distribution = Zipfian
	o := newExecutor(newTestRun(&c, batchClient{batch: func(b client.BatchRequest) {
		for i, put := range b.Then {
			counts[i][string(put.Key)]++
		}
	}}), 0)
	for range transfers {
		o.execute(context.Background())
	}
	for half, of := range counts {
		if hottest := slices.Max(slices.Collect(maps.Values(of))); hottest < transfers/10 || len(of) < int(c.Keys)/4 {
			t.Errorf("half %d: %d keys, the hottest in %d of %d transfers", half, len(of), hottest, transfers)
		}
	}
}

// txnClient is a real client of a simulated cluster, because only the client library makes a client.Tx.
type txnClient struct {
	*client.Client
	beforeCommit func(tx *client.Tx) // of every attempt
}

func openTxnClient(t *testing.T) *txnClient {
	t.Helper()
	cluster := routertest.NewCluster(1, 3, 4)
	c, err := client.Open(context.Background(), client.Options{Endpoints: []string{cluster.AddressOf(1)},
		Logger: slog.New(slog.DiscardHandler), Dialer: &routertest.Direct{Cluster: cluster}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &txnClient{Client: c, beforeCommit: func(*client.Tx) {}}
}

func (c *txnClient) Transact(ctx context.Context, f func(*client.Tx) error) (shard.Revision, error) {
	return c.Client.Transact(ctx, func(tx *client.Tx) error {
		err := f(tx)
		c.beforeCommit(tx)
		return err
	})
}

func TestTxns(t *testing.T) {
	for _, d := range Distributions {
		t.Run(string(d), func(t *testing.T) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			store := openTxnClient(t)
			var attempts atomic.Int64
			store.beforeCommit = func(*client.Tx) {
				if attempts.Add(1) == 200 {
					cancel()
				}
			}
			c := config(Txn)
			c.Distribution, c.Load = d, true
			r := mustRun(t, ctx, store, c)
			if r.Txns == 0 || r.Ops != r.Txns || r.Errors != 0 || r.NotFound != 0 || *r.AttemptsPerTxn < 1 {
				t.Errorf("report: %+v", r)
			}
		})
	}
}

func TestTxnReadsFourKeysAndWritesTwo(t *testing.T) {
	store, c := openTxnClient(t), config(Txn)
	c.Keys = 4
	o := newExecutor(newTestRun(&c, store), 0)
	got := o.execute(context.Background())
	if want := (outcome{kind: OpTxn, key: got.key, attempts: 1, missing: 4}); got != want {
		t.Errorf("outcome %+v, want %+v", got, want)
	}
	keys := 0
	for _, err := range store.Scan(context.Background(), client.ScanOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		keys++
	}
	if keys != 2 {
		t.Errorf("%d keys were written, want 2", keys)
	}
	c.Load = true // but two keys are missing
	if got := o.execute(context.Background()); !errors.Is(got.err, client.ErrNotFound) {
		t.Errorf("outcome after a load: %+v", got)
	}
}

func TestAttemptsOfTxns(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	store, c := openTxnClient(t), config(Txn)
	c.Keys, c.Clients = 4, 1
	txns := 0
	store.beforeCommit = func(tx *client.Tx) {
		if tx.Attempt() > 1 {
			return
		}
		if _, err := store.Put(ctx, newKeyBuilder(&c).key(0), nil); err != nil { // every transaction reads it
			t.Error(err)
		}
		if txns++; txns > 10 {
			cancel()
		}
	}
	r := mustRun(t, ctx, store, c)
	var text strings.Builder
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	if r.Txns != 10 || *r.AttemptsPerTxn != 2 || !strings.Contains(text.String(), "\nattempts  2.00 per transaction\n") {
		t.Errorf("report: %s", &text)
	}
}

func TestWorkloadsThatAreNotPossible(t *testing.T) {
	for _, w := range []Workload{Transfer, Txn} {
		var invalid *shard.InvalidError
		c := config(w)
		if _, err := Run(context.Background(), struct{ Client }{newFakeClient()}, c); !errors.As(err, &invalid) || invalid.Field != "workload" {
			t.Errorf("%s with the client of another store: %v", w, err)
		}
		c.Keys = w.keysPerOp() - 1
		if _, err := Run(context.Background(), newFakeClient(), c); !errors.As(err, &invalid) || invalid.Field != "--keys" {
			t.Errorf("%s with %d keys: %v", w, c.Keys, err)
		}
	}
}
