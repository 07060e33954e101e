package client_test

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
)

func keys(all ...string) (list [][]byte) {
	for _, key := range all {
		list = append(list, []byte(key))
	}
	return list
}

// conflictKey returns the key that a conflict names, or the text of any other error.
func conflictKey(err error) string {
	if op, ok := errors.AsType[*client.OpError](err); ok && errors.Is(err, client.ErrConflict) {
		return string(op.Key)
	}
	return fmt.Sprint(err)
}

func TestTransactionByHand(t *testing.T) {
	_, c := openCluster(t, 4)
	ctx, key := t.Context(), []byte("a")
	first := must(c.Put(ctx, key, []byte("first")))

	dropped := must(c.Begin(ctx))
	check(dropped.Put(key, []byte("dropped")))
	dropped.Rollback()
	if _, err := dropped.Commit(); !errors.Is(err, client.ErrTxEnded) {
		t.Errorf("a commit after the rollback: %v", err)
	}

	winner, loser := must(c.Begin(ctx)), must(c.Begin(ctx))
	for _, tx := range []*client.Tx{winner, loser} {
		if kv := must(tx.Get(key)); string(kv.Value) != "first" || must(tx.Revision()) != first {
			t.Errorf("read %q at %d", kv.Value, must(tx.Revision()))
		}
		check(tx.Put(key, []byte("second")))
	}
	second := must(winner.Commit())
	winner.Rollback()
	if _, err := loser.Commit(); conflictKey(err) != "a" || must(c.Get(ctx, key)).Revision != second {
		t.Errorf("the second commit: %v", err)
	}
	if _, err := winner.Commit(); !errors.Is(err, client.ErrTxEnded) {
		t.Errorf("a repeated commit: %v", err)
	}

	old := must(c.Begin(ctx, client.AtRevision(first)))
	if kv := must(old.Get(key)); string(kv.Value) != "first" || must(old.Revision()) != first {
		t.Errorf("read %q at revision %d", kv.Value, first)
	}
	check(old.Put([]byte("b"), nil))
	if _, err := old.Commit(); conflictKey(err) != "a" {
		t.Errorf("a commit after reading an old value: %v", err)
	}

	pinned := must(c.Begin(ctx))
	must(pinned.Revision())
	must(c.Delete(ctx, key))
	if kv, err := pinned.Get(key); kv.Revision != second || must(pinned.Commit()) != 0 {
		t.Errorf("a read after Revision: %+v, %v", kv, err)
	}
	if _, err := must(c.Begin(ctx, client.AtRevision(second+100))).Get(key); !errors.Is(err, client.ErrFutureRevision) {
		t.Errorf("a read in the future: %v", err)
	}
	if _, err := c.Begin(ctx, client.Stale()); !errors.As(err, new(*client.InvalidError)) {
		t.Errorf("an option of another call: %v", err)
	}
}

func TestLimitOfAttempts(t *testing.T) {
	_, c := openCluster(t, 1)
	for conflicts, wantCalls := range map[int]int{2: 3, 3: 3} {
		calls := 0
		_, err := c.Transact(t.Context(), func(tx *client.Tx) error {
			tx.SetMaxAttempts(3)
			must(tx.MultiGet(keys("a", "b")))
			if calls++; calls <= conflicts {
				fill(t, c, "b")
			}
			return tx.Put([]byte("c"), nil)
		})
		if calls != wantCalls || (conflicts == 2) != (err == nil) || (err != nil && conflictKey(err) != "b") {
			t.Errorf("%d conflicts: %d calls, %v", conflicts, calls, err)
		}
	}
}

// A real node names the key on each path that evaluates compares, but only once version 15 is active.
func TestConflictNamesItsKey(t *testing.T) {
	t.Parallel()
	get := func(all ...string) func(*client.Tx) { return func(tx *client.Tx) { must(tx.MultiGet(keys(all...))) } }
	scan := func(tx *client.Tx) { keysOf(t, tx.Scan(client.ScanOptions{Start: []byte("b")})) }
	clearing := func(read func(*client.Tx)) func(*client.Tx) {
		return func(tx *client.Tx) { read(tx); check(tx.ClearRange([]byte("0"), []byte("1"))) }
	}
	for _, version := range []clusterversion.Version{clusterversion.V14, clusterversion.Newest} {
		ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{Version: version})
		must(pb.NewAdminClient(cluster.Conn()).SplitShard(ctx, &pb.SplitShardRequest{Keys: keys("app/m")}))
		c := cluster.Client().WithPrefix([]byte("app/"))
		for _, x := range []struct {
			name        string
			read        func(*client.Tx)
			changed, at string // at version 14
		}{
			{"one key", get("a"), "a", "a"},
			{"one shard", get("a", "b", "c"), "b", ""},
			{"the deciding shard", get("a", "b", "x"), "b", ""},
			{"another shard", get("a", "x", "y"), "y", ""},
			{"a range in the deciding shard", scan, "c", ""},
			{"a range in another shard", scan, "y", ""},
			{"a large delete", clearing(get("b", "x")), "b", ""},
			{"a large delete and another shard", clearing(get("b", "x")), "x", ""},
		} {
			for range 2 { // the key is missing, or has a value
				tx := must(c.Begin(ctx))
				x.read(tx)
				check(tx.Put([]byte("a"), nil))
				fill(t, c, x.changed)
				want := x.changed
				if version == clusterversion.V14 {
					want = x.at
				}
				if _, err := tx.Commit(); conflictKey(err) != want {
					t.Errorf("version %d, %s: %v", version, x.name, err)
				}
			}
			must(c.DeleteRange(ctx, nil, nil))
		}
	}
}

func TestRequestsOfATransaction(t *testing.T) {
	var hundred []string
	for i := range 100 {
		hundred = append(hundred, string([]byte{byte(2 * i), 'k'}))
	}
	get := func(tx *client.Tx) { _, _ = tx.Get([]byte("a")) }
	scan := func(tx *client.Tx) { keysOf(t, tx.Scan(client.ScanOptions{Start: []byte("a"), End: []byte("b")})) }
	for _, x := range []struct {
		name             string
		version          clusterversion.Version
		read             func(*client.Tx)
		commands, frames int
	}{
		{"no read", 0, func(*client.Tx) {}, 1, 1},
		{"a get", 0, get, 2, 2},
		{"a get and the revision", 0, func(tx *client.Tx) { get(tx); must(tx.Revision()) }, 2, 2},
		{"one key again", 0, func(tx *client.Tx) { get(tx); get(tx); must(tx.MultiGet(keys("a", "a"))) }, 2, 2},
		{"one key twice at once", 0, func(tx *client.Tx) { must(tx.MultiGet(keys("a", "a"))) }, 2, 2},
		{"100 keys on 3 nodes", 0, func(tx *client.Tx) { must(tx.MultiGet(keys(hundred...))) }, 101, 4},
		{"a scan", 0, scan, 2, 2},
		{"a scan at version 14", clusterversion.V14, scan, 3, 3},
	} {
		cluster := routertest.NewCluster(1, 3, 8)
		cluster.Version = x.version
		c := openDirect(t, cluster)
		fill(t, c, append(hundred, "a", "z")...)
		commands, frames := c.Router().Stats().Operations, c.Router().Stats().Frames
		must(c.Transact(t.Context(), func(tx *client.Tx) error { x.read(tx); return tx.Put([]byte("z"), nil) }))
		commands, frames = c.Router().Stats().Operations-commands, c.Router().Stats().Frames-frames
		if int(commands) != x.commands || int(frames) > x.frames {
			t.Errorf("%s: %d commands in %d frames", x.name, commands, frames)
		}
		check(c.Close())
	}
}

// Another client writes while the gets of the first read are on their way.
func TestFirstReadsAreOfOneRevision(t *testing.T) {
	cluster, c := openCluster(t, 1)
	fill(t, c, "a", "changed", "deleted", "kept")
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.AtNewest && string(cmd.Key[1:]) == "changed" {
				cluster.Apply(&shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{
					{Kind: shard.KindPut, Key: shard.UserKey([]byte("a"))},
					{Kind: shard.KindPut, Key: shard.UserKey([]byte("changed"))},
					{Kind: shard.KindPut, Key: shard.UserKey([]byte("new"))},
					{Kind: shard.KindDelete, Key: shard.UserKey([]byte("deleted"))}}})
			}
			return shard.Response{}, false
		}
	})
	all := keys("a", "changed", "deleted", "kept", "new")
	tx := must(c.Begin(t.Context()))
	found := must(tx.MultiGet(all))
	for i, want := range must(c.MultiGet(t.Context(), all, client.AtRevision(must(tx.Revision())))) {
		if kv := found[i]; (kv == nil) != (want.Revision == 0) || (kv != nil && kv.Revision != want.Revision) {
			t.Errorf("%s is %+v, and at the snapshot %+v", all[i], kv, want)
		}
	}
	if found[4] != nil || must(c.Get(t.Context(), all[4])).Revision == 0 {
		t.Error("the write has not come between the reads")
	}
}

// Beyond the bound a key is fetched again, and still conflicts.
func TestTransactionKeepsBoundedReads(t *testing.T) {
	cluster, c := openCluster(t, 1)
	var all [][]byte
	for i := range client.CachedBytesMax/client.ValueBytesMax + 1 {
		all = append(all, fmt.Append(nil, i))
		must(c.Put(t.Context(), all[i], make([]byte, client.ValueBytesMax-1000)))
	}
	tx, last := must(c.Begin(t.Context())), all[len(all)-1]
	must(tx.MultiGet(all))
	must(c.Delete(t.Context(), last))
	before := cluster.Commands()
	for i, kv := range must(tx.MultiGetSnapshot(all)) {
		if kv == nil || len(kv.Value) != client.ValueBytesMax-1000 {
			t.Errorf("key %d has lost its value", i)
		}
	}
	fetched := cluster.Commands() - before
	check(tx.Put([]byte("a"), nil))
	if _, err := tx.Commit(); fetched != 1 || conflictKey(err) != string(last) {
		t.Errorf("%d keys were fetched again; %v", fetched, err)
	}
}

func TestAddsOfATransaction(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), clustertest.Start(t, clustertest.Config{Shards: 2}).Client()
	lease, leased, text := must(c.Grant(ctx, time.Hour)).ID, []byte("leased"), []byte("\xf0text")
	must(c.Put(ctx, leased, []byte("5\n"), client.WithLease(lease)))
	must(c.Put(ctx, text, nil))
	tx := must(c.Begin(ctx))
	check(tx.Put([]byte("own"), []byte("1"), client.WithTTL(time.Hour)))
	check(errors.Join(tx.Add(leased, 2), tx.Add(leased, 3), tx.Add([]byte("own"), 1)))
	if kv := must(tx.GetSnapshot(leased)); string(kv.Value) != "10" {
		t.Errorf("the transaction sees %q", kv.Value)
	}
	_, _, err := c.Add(ctx, leased, 100)
	check(err)
	must(tx.Commit())
	found := must(c.MultiGet(ctx, keys("leased", "own")))
	if string(found[0].Value) != "110" || found[0].Lease != lease || string(found[1].Value) != "2" || found[1].Lease == 0 {
		t.Errorf("%+v", found)
	}

	for name, fail := range map[string]func(*client.Tx){
		"the commit": func(tx *client.Tx) { _ = tx.Add(text, 1) },
		"a get":      func(tx *client.Tx) { _ = tx.Add(text, 1); _, _ = tx.Get(text) },
		"a scan": func(tx *client.Tx) {
			_ = tx.Add(text, 1)
			for range tx.Scan(client.ScanOptions{}) {
			}
		},
		"an own put":   func(tx *client.Tx) { _ = tx.Put(text, nil); _ = tx.Add(text, 1) },
		"an overflow":  func(tx *client.Tx) { _ = tx.Put(text, []byte("1")); _ = tx.Add(text, math.MaxInt64) },
		"large deltas": func(tx *client.Tx) { _ = tx.Add(text, math.MinInt64); _ = tx.Add(text, -1) },
	} {
		_, err := c.Transact(ctx, func(tx *client.Tx) error { fail(tx); _ = tx.Delete(leased); return nil })
		if failed, ok := errors.AsType[*client.CounterError](err); !ok || string(failed.Key) != string(text) {
			t.Errorf("%s: %v", name, err)
		}
		must(c.Get(ctx, leased))
	}
}

// Transactions that have conflicted on one key begin with what the one before has committed.
func TestHandover(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	c, other, key := cluster.Client().WithPrefix([]byte("a/")), cluster.Client().WithPrefix([]byte("a/")), []byte("k")
	lease := must(c.Grant(ctx, time.Hour)).ID
	const waiting = 7
	var group sync.WaitGroup
	var handovers atomic.Int64
	start := make(chan struct{})
	for i := range 1 + waiting {
		group.Go(func() {
			must(c.Transact(ctx, func(tx *client.Tx) error {
				if tx.Attempt() > 1 {
					<-start
				}
				before := c.Router().Stats().Operations
				kv, _ := tx.Get(key)
				if tx.Attempt() == 1 {
					must(other.Put(ctx, key, nil))
					return tx.Put(key, nil)
				}
				if c.Router().Stats().Operations == before {
					handovers.Add(1)
				}
				if want, _ := other.GetAt(ctx, key, must(tx.Revision())); !reflect.DeepEqual(kv, want) {
					t.Errorf("transaction %d sees %+v, and the cluster has %+v", i, kv, want)
				}
				if i == 2 {
					return tx.Delete(key)
				}
				return tx.Put(key, fmt.Append(nil, i), client.WithLease(lease))
			}))
		})
		waittest.Until(t, "it is in the queue", func() bool { return client.Contenders(c) == i+1 })
	}
	close(start)
	group.Wait()
	if n := handovers.Load(); n == 0 || n >= waiting || client.Contenders(c) != 0 {
		t.Errorf("%d of %d have got a handover; %d are left in the queue", n, waiting, client.Contenders(c))
	}
}

// A transaction reads what the cluster has, also if the one before it in the queue cannot hand its write over.
func TestHandoverHasNoForeignKeyAndLosesNoTTL(t *testing.T) {
	t.Parallel()
	ctx, c, key := t.Context(), clustertest.Start(t, clustertest.Config{}).Client(), []byte("k")
	own := c.WithPrefix([]byte("b/"))
	for name, first := range map[string]func(*client.Tx) error{
		"a put with a TTL": func(tx *client.Tx) error {
			must(tx.Get([]byte("b/k")))
			return tx.Put([]byte("b/k"), []byte("expires"), client.WithTTL(time.Hour))
		},
		"a put outside the prefix": func(tx *client.Tx) error {
			_, _ = tx.Get([]byte("a/k"))
			for _, err := range tx.Scan(client.ScanOptions{Start: []byte("a/k"), End: []byte("c")}) {
				check(err)
			}
			return tx.Put([]byte("a/k"), []byte("foreign"))
		},
	} {
		second := func(tx *client.Tx) error {
			got := must(tx.Get(key))
			if want := must(own.GetAt(ctx, key, must(tx.Revision()))); !reflect.DeepEqual(got, want) {
				t.Errorf("after %s, a transaction sees %+v, and the cluster has %+v", name, got, want)
			}
			return tx.Put(key, nil)
		}
		var group sync.WaitGroup
		start := make(chan struct{})
		enqueue := func(c *client.Client, f func(*client.Tx) error) {
			ahead := client.Contenders(c)
			group.Go(func() {
				must(c.Transact(ctx, func(tx *client.Tx) error {
					if tx.Attempt() > 1 {
						<-start
					} else {
						defer func() { must(own.Put(ctx, key, nil)) }() // a conflict
					}
					return f(tx)
				}))
			})
			waittest.Until(t, "it is in the queue", func() bool { return client.Contenders(c) > ahead })
		}
		must(own.Put(ctx, key, nil))
		enqueue(c, first)
		enqueue(own, second)
		close(start)
		group.Wait()
	}
}

// A transaction that has put many keys does not fetch a row for each of them.
func TestLimitedScanIgnoresLaterWrites(t *testing.T) {
	cluster, c := openCluster(t, 1)
	var limit uint64
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind == shard.KindScan && !cmd.System() {
				limit = cmd.Limit
			}
			return shard.Response{}, false
		}
	})
	tx := must(c.Begin(t.Context()))
	for _, key := range keys("b", "c", "d", "e") {
		check(tx.Put(key, nil))
	}
	check(errors.Join(tx.Delete([]byte("a")), tx.Delete([]byte("f"))))
	if rows := keysOf(t, tx.Scan(client.ScanOptions{Limit: 2})); rows != "b c" || limit != 3 {
		t.Errorf("rows %q, of %d that were requested", rows, limit)
	}
}
