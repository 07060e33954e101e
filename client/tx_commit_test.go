package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestAClearedRangeIsOneOperation(t *testing.T) {
	const puts = 100
	for version, want := range map[clusterversion.Version]int{ //order-free: independent cases
		clusterversion.V15: 2*puts + 1, clusterversion.Newest: puts + 1,
	} {
		cluster, operations := routertest.NewCluster(1, 3, 1), 0
		cluster.Version = version
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			operations += len(cmd.Then)
			return shard.Response{}, false
		}
		c := openDirect(t, cluster)
		fill(t, c, "000", "001", "old")
		must(c.Transact(t.Context(), func(tx *client.Tx) error {
			check(tx.ClearRange(nil, nil))
			for n := range puts {
				check(tx.Put(modelKey(2*n), nil))
			}
			return nil
		}))
		if rows := must(c.Count(t.Context(), nil, nil, 0)); rows != puts || operations != want {
			t.Errorf("version %d: %d rows after %d operations", version, rows, operations)
		}
		check(c.Close())
	}
}

// The old rows have the even numbers, and the new ones the multiples of three. So puts replace rows, and lie between
// rows that are deleted: by the batch itself if they are few, and otherwise by sweeps.
func TestTransactionReplacesATable(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	c := cluster.Client()
	for _, x := range []struct {
		prefix   string
		old, new int
		split    bool
	}{
		{"a", 300, shard.BatchListMax - 1, false}, {"b", 300, 300, true},
		{"c", 3000, 12_000, false}, {"d", 6000, 4000, true},
	} {
		r := largeRange{Client: c, t: t, prefix: x.prefix, start: []byte(x.prefix), end: []byte(x.prefix + "~")}
		if x.split {
			must(pb.NewAdminClient(cluster.Conn()).SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{r.key(x.old)}}))
		}
		var old []client.BatchOp
		want := map[string]bool{} // says of each changed key whether it is deleted
		for i := range x.old {
			old, want[string(r.key(2*i))] = append(old, client.PutOp(r.key(2*i), []byte("old"))), true
		}
		filled := must(c.Batch(ctx, client.BatchRequest{Then: old})).Revision
		w := must(c.Watch(ctx, client.WatchOptions{Start: r.start, End: r.end, From: filled + 1}))
		revision := must(c.Transact(ctx, func(tx *client.Tx) error {
			check(tx.ClearRange(r.start, r.end))
			for i := range x.new {
				want[string(r.key(3*i))] = false
				check(tx.Put(r.key(3*i), []byte("new")))
			}
			return nil
		}))
		r.expect(revision, int64(x.old), int64(x.new))
		for kv, err := range c.Scan(ctx, client.ScanOptions{Start: r.start, End: r.end}) {
			if err != nil || kv.Revision != revision || string(kv.Value) != "new" {
				t.Fatalf("%+v: %+v, %v", x, kv, err)
			}
		}
		events := must(w.Next()).Events
		w.Close()
		for _, e := range events {
			if deleted, ok := want[string(e.Key)]; !ok || e.Deleted != deleted || e.Revision != revision {
				t.Fatalf("%+v: the event %+v", x, e)
			}
		}
		if len(events) != len(want) {
			t.Errorf("%+v: %d events, want %d", x, len(events), len(want))
		}
	}
}

func TestTransactThatEndsWithinAnAttemptNamesItsConflicts(t *testing.T) {
	own := errors.New("own")
	for name, x := range map[string]struct { //order-free: independent cases
		last func(ctx context.Context, tx *client.Tx) error
		text string
		is   error
	}{
		"in the commit": {func(context.Context, *client.Tx) error { return nil }, "(3 attempts)", context.Canceled},
		"in a read": {func(_ context.Context, tx *client.Tx) error { return errorOf(tx.Get([]byte("x"))) },
			"(3 attempts)", context.Canceled},
		"in the function": {func(ctx context.Context, _ *client.Tx) error { return errors.Join(own, ctx.Err()) },
			"after 3 conflicts", own},
		"after the commit is sent": {nil, "after 3 conflicts", client.ErrUndetermined},
	} {
		cluster, c := openCluster(t, 1)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := c.Transact(ctx, func(tx *client.Tx) error {
			_, _ = tx.Get([]byte("hot"))
			check(tx.Put([]byte("a"), nil))
			switch {
			case tx.Attempt() <= 3:
				fill(t, c, "hot")
			case x.last != nil:
				cancel()
				return x.last(ctx, tx)
			default:
				cluster.Change(func() {
					cluster.Answer = func(_ shard.NodeID, q *shard.Request, _ *shard.Command) (shard.Response, bool) {
						cancel()
						return shard.Response{ID: q.ID, Err: shard.ErrUndetermined}, true
					}
				})
			}
			return nil
		})
		cancel()
		failed, ok := errors.AsType[*client.OpError](err)
		if !ok || string(failed.Key) != "hot" || !errors.Is(err, x.is) || errors.Is(err, client.ErrConflict) ||
			!strings.Contains(err.Error(), "conflict") || !strings.Contains(err.Error(), x.text) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestGuardOfATransaction(t *testing.T) {
	t.Parallel()
	ctx, root := t.Context(), clustertest.Start(t, clustertest.Config{Shards: 2}).Client()
	session := must(root.WithPrefix([]byte("\xf0/")).NewSession(ctx, time.Minute))
	lock, c := must(session.Lock(ctx, "lock")), root.WithPrefix([]byte("data/"))
	transact := func(writes bool) (attempts int, err error) {
		_, err = c.Transact(ctx, func(tx *client.Tx) error {
			check(tx.Guard(lock.Guard()))
			_, _ = tx.Get([]byte("read"))
			if attempts++; attempts == 1 {
				fill(t, c, "read")
			}
			if writes {
				return tx.Add([]byte("count"), 1)
			}
			return nil
		})
		return attempts, err
	}
	if attempts, err := transact(true); attempts != 2 || err != nil {
		t.Errorf("with the lock and a conflict: %d attempts, %v", attempts, err)
	}
	check(lock.Unlock(ctx))
	for _, writes := range []bool{true, false} {
		attempts, err := transact(writes)
		if attempts != 1 || !errors.Is(err, client.ErrGuardFailed) || !strings.Contains(err.Error(), `"lock/`) {
			t.Errorf("without the lock: %d attempts, %v", attempts, err)
		}
	}

	tx, value := must(c.Begin(ctx)), []byte("1")
	check(tx.Guard(client.Compare{Key: []byte("count"), If: client.IfValue(value)}))
	clear(value)
	check(tx.Guard(client.Compare{Key: []byte("missing"), If: client.IfPresent()}))
	check(tx.Delete([]byte("count")))
	if _, err := tx.Commit(); fmt.Sprint(err) != `commit "missing": `+client.ErrGuardFailed.Error() {
		t.Errorf("the second of two guards: %v", err)
	}
	if count := must(c.Get(ctx, []byte("count"))); string(count.Value) != "1" {
		t.Errorf("the count is %s", count.Value)
	}
	for _, bad := range []client.Compare{{If: client.IfAbsent()}, client.Unchanged([]byte("a"), nil, 1)} {
		if err := must(c.Begin(ctx)).Guard(bad); !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

// Each run has a client of its own, as after a restart.
func TestTransactionWithAnOperationCommitsOnce(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{Shards: 2})
	c, log := cluster.Client(), []byte("log")
	run := func(op client.Operation, more func(*client.Tx)) (client.Revision, error) {
		tx := must(cluster.Client().Begin(ctx, client.WithOperation(op)))
		kv, _ := tx.Get(log)
		more(tx)
		_ = tx.Put(log, append(kv.Value, 'x'))
		return tx.Commit()
	}
	nothing := func(*client.Tx) {}
	for i, more := range []func(*client.Tx){
		nothing,
		func(tx *client.Tx) { check(tx.Add([]byte("\xf0count"), 1)) },
		func(tx *client.Tx) { must(tx.DeleteRange([]byte("r"), []byte("s"))) },
		func(tx *client.Tx) { check(errors.Join(tx.ClearRange([]byte("r"), nil), tx.Put([]byte("r1"), nil))) },
	} {
		fill(t, c, "r0")
		op := must(c.NewOperation(ctx))
		first := must(run(op, more))
		fill(t, c, "r0")
		if again, err := run(op, more); again != first || len(must(c.Get(ctx, log)).Value) != i+1 {
			t.Errorf("case %d commits at %d, and again at %d: %v", i, first, again, err)
		}
		must(c.Get(ctx, []byte("r0")))
	}

	op := must(c.NewOperation(ctx))
	newest := must(c.Put(ctx, log, nil))
	for range 2 {
		if _, err := run(op, nothing); conflictKey(err) != "log" {
			t.Errorf("after a write since the operation was made: %v", err)
		}
	}
	withTTL := func(tx *client.Tx) { _ = tx.Put([]byte("a"), nil, client.WithTTL(time.Hour)) }
	if _, err := run(op, withTTL); !errors.As(err, new(*client.InvalidError)) {
		t.Errorf("with a TTL: %v", err)
	}
	check(c.Compact(ctx, newest))
	if _, err := run(op, nothing); !errors.Is(err, client.ErrUndetermined) || errors.Is(err, client.ErrCompacted) {
		t.Errorf("after a compaction: %v", err)
	}
}
