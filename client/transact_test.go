package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// fill writes keys, each with itself as its value.
func fill(t testing.TB, c *client.Client, keys ...string) {
	t.Helper()
	var pairs []client.KeyValue
	for _, key := range keys {
		pairs = append(pairs, client.KeyValue{Key: []byte(key), Value: []byte(key)})
	}
	if _, errs := c.MultiPut(context.Background(), pairs); errs != nil {
		t.Fatal(errs)
	}
}

// keysOf returns the keys of a scan, separated by spaces.
func keysOf(t interface{ Error(...any) }, rows iter.Seq2[client.KeyValue, error]) string {
	var keys [][]byte
	for kv, err := range rows {
		if err != nil {
			t.Error(err)
		}
		keys = append(keys, kv.Key)
	}
	return string(bytes.Join(keys, []byte(" ")))
}

func TestTransactionsLoseNoIncrement(t *testing.T) {
	_, c := openCluster(t, 4)
	ctx := context.Background()
	counters := [][]byte{[]byte("a"), []byte("\xf0")} // in different shards
	const callers, each = 8, 10
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range each {
				if _, err := c.Transact(ctx, func(tx *client.Tx) error {
					for _, key := range counters {
						kv, err := tx.Get(key)
						if err != nil && !errors.Is(err, client.ErrNotFound) {
							return err
						}
						n, _ := strconv.Atoi(string(kv.Value))
						if err := tx.Put(key, []byte(strconv.Itoa(n+1))); err != nil {
							return err
						}
					}
					return nil
				}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for _, key := range counters {
		if kv, err := c.Get(ctx, key); err != nil || string(kv.Value) != strconv.Itoa(callers*each) {
			t.Errorf("%q is %s, %v", key, kv.Value, err)
		}
	}
}

// A transaction is repeated if what it has read has changed, and only then.
func TestConflictsOfTransactions(t *testing.T) {
	get := func(key string) func(*client.Tx) {
		return func(tx *client.Tx) { _, _ = tx.Get([]byte(key)) }
	}
	scan := func(o client.ScanOptions, stopAfter int) func(*client.Tx) {
		return func(tx *client.Tx) {
			for range tx.Scan(o) {
				if stopAfter--; stopAfter == 0 {
					break
				}
			}
		}
	}
	between := client.ScanOptions{Start: []byte("a"), End: []byte("x")}
	limit, reverse, reverseLimit := between, between, between
	limit.Limit, reverse.Reverse, reverseLimit.Reverse, reverseLimit.Limit = 2, true, true, 2
	for _, x := range []struct {
		name    string
		read    func(*client.Tx)
		changed string // by another client, after the read: "-" deletes
		repeats bool
	}{
		{"a value", get("b"), "b", true},
		{"a value that was deleted", get("b"), "-b", true},
		{"no value", get("c"), "c", true},
		{"no value, and a delete", get("c"), "-c", false},
		{"another key", get("b"), "d", false},
		{"a snapshot read", func(tx *client.Tx) { _, _ = tx.GetSnapshot([]byte("b")) }, "b", false},
		{"a snapshot read, and then a get", func(tx *client.Tx) { _, _ = tx.GetSnapshot([]byte("b")); get("b")(tx) }, "b", true},
		{"a get, and then a snapshot read", func(tx *client.Tx) { get("b")(tx); _, _ = tx.GetSnapshot([]byte("b")) }, "b", true},
		{"one of several", func(tx *client.Tx) { _, _ = tx.MultiGet(keys("b", "c", "d")) }, "c", true},
		{"one of several in a snapshot", func(tx *client.Tx) { _, _ = tx.MultiGetSnapshot(keys("b", "c")) }, "c", false},
		{"an add", func(tx *client.Tx) { _ = tx.Add([]byte("7"), 1) }, "7", false},
		{"an add, and then a get", func(tx *client.Tx) { _ = tx.Add([]byte("7"), 1); get("7")(tx) }, "7", true},
		{"an own write", func(tx *client.Tx) { _ = tx.Put([]byte("b"), nil); _, _ = tx.Get([]byte("b")) }, "b", false},
		{"a range", scan(between, 0), "w", true},
		{"before a range", scan(between, 0), "Z", false},
		{"after a range", scan(between, 0), "x", false},
		{"an empty range", scan(client.ScanOptions{Start: []byte("i"), End: []byte("j")}, 0), "ii", true},
		{"a range that was deleted", func(tx *client.Tx) { _, _ = tx.DeleteRange([]byte("i"), []byte("j")) }, "ii", true},
		{"a snapshot scan", func(tx *client.Tx) { keysOf(t, tx.ScanSnapshot(between)) }, "b", false},
		{"up to the limit", scan(limit, 0), "c", true},
		{"the last row of the limit", scan(limit, 0), "-d", true},
		{"behind the limit", scan(limit, 0), "d0", false},
		{"up to where the function stops", scan(between, 2), "c", true},
		{"behind where it stops", scan(between, 2), "d0", false},
		{"in reverse, up to the limit", scan(reverseLimit, 0), "g", true},
		{"in reverse, the last row of the limit", scan(reverseLimit, 0), "f", true},
		{"in reverse, behind the limit", scan(reverseLimit, 0), "e", false},
		{"in reverse, up to where it stops", scan(reverse, 2), "i", true},
		{"in reverse, behind where it stops", scan(reverse, 2), "e", false},
		{"behind own writes", func(tx *client.Tx) { _ = tx.Put([]byte("a"), nil); scan(between, 1)(tx) }, "b", false},
		{"two ranges that overlap, and keys in them", func(tx *client.Tx) {
			scan(reverse, 2)(tx)
			scan(between, 3)(tx)
			get("c")(tx)
			get("x")(tx)
		}, "x", true},
		{"a row that is taken, while the iterator stays open", func(tx *client.Tx) {
			next, stop := iter.Pull2(tx.Scan(between))
			t.Cleanup(stop)
			_, _, _ = next()
		}, "b", true},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := openDirect(t, routertest.NewCluster(1, 3, 1))
			t.Cleanup(func() { _ = c.Close() })
			fill(t, c, "b", "d", "f", "h")
			ctx, attempts := context.Background(), 0
			revision, err := c.Transact(ctx, func(tx *client.Tx) error {
				x.read(tx)
				if attempts++; attempts == 1 {
					if x.changed[0] == '-' {
						if _, err := c.Delete(ctx, []byte(x.changed[1:])); err != nil {
							t.Error(err)
						}
					} else {
						fill(t, c, x.changed)
					}
				}
				if tx.Attempt() != attempts {
					t.Errorf("attempt %d of %d", tx.Attempt(), attempts)
				}
				return tx.Put([]byte("z"), nil)
			})
			kv, getErr := c.Get(ctx, []byte("z"))
			if err != nil || getErr != nil || kv.Revision != revision || attempts > 1 != x.repeats {
				t.Errorf("%d attempts; committed at %d, %v; read at %d, %v", attempts, revision, err, kv.Revision, getErr)
			}
		})
	}
}

// Two doctors are on call, and each may leave if the other one stays.
func TestTransactionsPreventWriteSkew(t *testing.T) {
	_, c := openCluster(t, 4)
	ctx := context.Background()
	doctors := client.ScanOptions{Start: []byte("doctor/"), End: []byte("doctor0")}
	fill(t, c, "doctor/a", "doctor/b")
	leave := func(name string, meanwhile func()) {
		if _, err := c.Transact(ctx, func(tx *client.Tx) error {
			onCall := keysOf(t, tx.Scan(doctors))
			if tx.Attempt() == 1 {
				meanwhile()
			}
			if onCall != "doctor/a doctor/b" {
				return nil
			}
			return tx.Delete([]byte("doctor/" + name))
		}); err != nil {
			t.Error(err)
		}
	}
	leave("a", func() { leave("b", func() {}) })
	if left := keysOf(t, c.Scan(ctx, doctors)); left != "doctor/a" {
		t.Errorf("on call: %q", left)
	}
}

// Reads see the writes of the transaction, as if they had been made before it.
func TestTransactionsSeeTheirWrites(t *testing.T) {
	_, c := openCluster(t, 1)
	ctx := context.Background()
	key := rapid.StringMatching("[a-h]")
	rapid.Check(t, func(t *rapid.T) {
		if _, err := c.DeleteRange(ctx, nil, nil); err != nil {
			t.Fatal(err)
		}
		model := map[string]string{}
		for _, k := range rapid.SliceOfDistinct(key, rapid.ID).Draw(t, "before") {
			model[k] = "100"
			if _, err := c.Put(ctx, []byte(k), []byte("100")); err != nil {
				t.Fatal(err)
			}
		}
		// rowsOf returns what a scan must return.
		rowsOf := func(o client.ScanOptions) (rows []string) {
			for k, value := range model {
				if k < string(o.Start) || len(o.End) > 0 && k >= string(o.End) {
					continue
				}
				if o.KeysOnly {
					value = ""
				}
				rows = append(rows, k+value)
			}
			slices.Sort(rows)
			if o.Reverse {
				slices.Reverse(rows)
			}
			if o.Limit > 0 {
				rows = rows[:min(o.Limit, len(rows))]
			}
			return rows
		}
		check := func(scan func(client.ScanOptions) iter.Seq2[client.KeyValue, error], o client.ScanOptions) {
			var rows []string
			for kv, err := range scan(o) {
				if err != nil {
					t.Fatal(err)
				}
				rows = append(rows, string(kv.Key)+string(kv.Value))
			}
			if want := rowsOf(o); !slices.Equal(rows, want) {
				t.Fatalf("%+v: %q, want %q", o, rows, want)
			}
		}
		_, err := c.Transact(ctx, func(tx *client.Tx) error {
			for i := range rapid.IntRange(1, 10).Draw(t, "operations") {
				k := key.Draw(t, "key")
				bounds := []string{k, key.Draw(t, "bound")}
				slices.Sort(bounds)
				start, end := []byte(bounds[0]), []byte(bounds[1])
				var err error
				switch rapid.IntRange(0, 7).Draw(t, "operation") {
				case 0:
					model[k] = fmt.Sprint(i)
					err = tx.Put([]byte(k), []byte(model[k]))
				case 1:
					delete(model, k)
					err = tx.Delete([]byte(k))
				case 2:
					var n int
					want := rowsOf(client.ScanOptions{Start: start, End: end, KeysOnly: true})
					if n, err = tx.DeleteRange(start, end); n != len(want) {
						t.Errorf("%d keys of %q deleted", n, want)
					}
					for _, k := range want {
						delete(model, k)
					}
				case 3:
					kv, err := tx.Get([]byte(k))
					if value, ok := model[k]; string(kv.Value) != value || errors.Is(err, client.ErrNotFound) == ok {
						t.Errorf("%q is %q, %v; want %q", k, kv.Value, err, value)
					}
				case 4:
					check(tx.Scan, client.ScanOptions{Start: start, End: end, Limit: rapid.IntRange(0, 4).Draw(t, "limit"),
						Reverse: rapid.Bool().Draw(t, "reverse"), KeysOnly: rapid.Bool().Draw(t, "keys only")})
				case 5:
					n, _ := strconv.Atoi(model[k])
					model[k] = strconv.Itoa(n - 1000)
					err = tx.Add([]byte(k), -1000)
				case 6:
					var found []*client.KeyValue
					wanted := append(bounds, k)
					found, err = tx.MultiGet(keys(wanted...))
					for i, kv := range found {
						value, ok := model[wanted[i]]
						if (kv != nil) != ok || (ok && string(kv.Key)+string(kv.Value) != wanted[i]+value) {
							t.Errorf("%q is %+v; want %q", wanted[i], kv, value)
						}
						if kv != nil {
							clear(kv.Value) // it belongs to the caller
						}
					}
				case 7:
					maps.DeleteFunc(model, func(k, _ string) bool { return bounds[0] <= k && k < bounds[1] })
					err = tx.ClearRange(start, end)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		check(func(o client.ScanOptions) iter.Seq2[client.KeyValue, error] { return c.Scan(ctx, o) }, client.ScanOptions{})
	})
}

// A transaction that fails has called its function once, and written nothing.
func TestTransactionsThatFail(t *testing.T) {
	own := errors.New("no")
	get := func(tx *client.Tx, n int) (err error) {
		for i := range n {
			if _, err = tx.Get(fmt.Append(nil, i)); !errors.Is(err, client.ErrNotFound) {
				return err
			}
		}
		return nil
	}
	refused := func(o client.ScanOptions) func(*client.Tx, func()) error {
		return func(tx *client.Tx, _ func()) error {
			rows := 0
			for _, err := range tx.Scan(o) {
				if rows++; err == nil || rows > 1 {
					return own
				}
			}
			return nil
		}
	}
	var at client.Revision
	long := make([]byte, 2*client.KeyBytesMax)
	for name, x := range map[string]struct {
		f  func(tx *client.Tx, cancel func()) error
		is error // nil: an InvalidError
	}{
		"an error of the function": {func(*client.Tx, func()) error { return own }, own},
		"too many writes": {func(tx *client.Tx, _ func()) error {
			for i := 0; ; i++ {
				if err := tx.Put(fmt.Append(nil, i), nil); err != nil {
					return err
				}
			}
		}, nil},
		"too many bytes": {func(tx *client.Tx, _ func()) error {
			for i := 0; ; i++ {
				if err := tx.Put(fmt.Append(nil, i), make([]byte, shard.ValueBytesMax)); err != nil {
					return err
				}
			}
		}, nil},
		"too many reads":              {func(tx *client.Tx, _ func()) error { return get(tx, 3*shard.BatchListMax+1) }, nil},
		"a bad key, which is ignored": {func(tx *client.Tx, _ func()) error { _ = tx.Put(nil, nil); return nil }, nil},
		"a bad get, which is ignored": {func(tx *client.Tx, _ func()) error { _, _ = tx.Get(long); return nil }, nil},
		"a large value":               {func(tx *client.Tx, _ func()) error { return tx.Put([]byte("a"), make([]byte, shard.ValueBytesMax+1)) }, nil},
		"a scan at a revision":        {refused(client.ScanOptions{Revision: 1}), nil},
		"a scan that reports one":     {refused(client.ScanOptions{At: &at}), nil},
		"a bound that is too long":    {refused(client.ScanOptions{Start: long}), nil},
		"an inverted delete": {func(tx *client.Tx, _ func()) error {
			return errorOf(tx.DeleteRange([]byte("b"), []byte("a")))
		}, nil},
		"a commit by hand":             {func(tx *client.Tx, _ func()) error { _, _ = tx.Commit(); return nil }, nil},
		"a rollback by hand":           {func(tx *client.Tx, _ func()) error { tx.Rollback(); return nil }, nil},
		"a negative limit of attempts": {func(tx *client.Tx, _ func()) error { tx.SetMaxAttempts(-1); return nil }, nil},
		"read-only after a write":      {func(tx *client.Tx, _ func()) error { tx.ReadOnly(); return nil }, nil},
		"a write although read-only": {func(tx *client.Tx, _ func()) error {
			tx.ReadOnly()
			return tx.Delete([]byte("a"))
		}, nil},
		"a function that goes on after its context has ended": {func(tx *client.Tx, cancel func()) error {
			for i := 0; ; i++ {
				if i == 3 {
					cancel()
				}
				if err := get(tx, 1); err != nil {
					return err
				}
			}
		}, context.Canceled},
		"a context that has ended": {func(_ *client.Tx, cancel func()) error { cancel(); return nil }, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			_, c := openCluster(t, 1)
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			calls := 0
			revision, err := c.Transact(ctx, func(tx *client.Tx) error {
				calls++
				if err := tx.Put([]byte("written"), nil); err != nil {
					return err
				}
				return x.f(tx, cancel)
			})
			var invalid *client.InvalidError
			if revision != 0 || calls != 1 || x.is == nil && !errors.As(err, &invalid) || x.is != nil && !errors.Is(err, x.is) || x.is == own && err != own {
				t.Errorf("revision %d after %d calls, %v", revision, calls, err)
			}
			if left := keysOf(t, c.Scan(context.Background(), client.ScanOptions{})); left != "" {
				t.Errorf("it has written %s", left)
			}
		})
	}
}

// Keys in a scanned range, and what a transaction reads without writing, do not count against the limit.
func TestTransactionsThatReadMuch(t *testing.T) {
	_, c := openCluster(t, 1)
	for _, writes := range []bool{false, true} {
		revision, err := c.Transact(context.Background(), func(tx *client.Tx) error {
			for i := range 2 * shard.BatchOpsMax {
				if _, err := tx.Get(fmt.Append(nil, i)); !errors.Is(err, client.ErrNotFound) {
					return err
				}
			}
			if !writes {
				return nil
			}
			keysOf(t, tx.Scan(client.ScanOptions{}))
			return tx.Put([]byte("a"), nil)
		})
		if err != nil || revision != 0 != writes {
			t.Errorf("writes: %v; revision %d, %v", writes, revision, err)
		}
	}
}

func TestTransactionsThatPanic(t *testing.T) {
	_, c := openCluster(t, 1)
	var used *client.Tx
	func() {
		defer func() {
			if recover() != "no" {
				t.Error("the panic did not reach the caller")
			}
		}()
		_, _ = c.Transact(context.Background(), func(tx *client.Tx) error {
			used = tx
			_ = tx.Put([]byte("a"), nil)
			panic("no")
		})
	}()
	if _, err := c.Get(context.Background(), []byte("a")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("it has written: %v", err)
	}
	if err := used.Put([]byte("a"), nil); !errors.Is(err, client.ErrTxEnded) {
		t.Errorf("a write after the panic: %v", err)
	}
}

func TestTransactionsThatAreUsedAfterTheirEnd(t *testing.T) {
	_, c := openCluster(t, 1)
	fill(t, c, "a", "b")
	var used *client.Tx
	var next func() (client.KeyValue, error, bool)
	if _, err := c.Transact(context.Background(), func(tx *client.Tx) error {
		used = tx
		var stop func()
		next, stop = iter.Pull2(tx.Scan(client.ScanOptions{}))
		t.Cleanup(stop)
		_, err, _ := next()
		return err
	}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		used.ReadOnly()
		for name, use := range map[string]func() error{
			"get":          func() error { _, err := used.Get([]byte("a")); return err },
			"put":          func() error { return used.Put([]byte("a"), nil) },
			"delete range": func() error { _, err := used.DeleteRange(nil, nil); return err },
			"next row":     func() error { _, err, _ := next(); return err },
		} {
			if err := use(); !errors.Is(err, client.ErrTxEnded) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
	wg.Wait()
}

// A transaction whose snapshot is older than the retention is repeated, whether a read or the commit finds
// out.
func TestTransactionsOlderThanTheRetention(t *testing.T) {
	for _, reads := range []bool{false, true} {
		cluster := routertest.NewCluster(1, 3, 1)
		c := openDirect(t, cluster)
		ctx, attempts := context.Background(), 0
		revision, err := c.Transact(ctx, func(tx *client.Tx) error {
			attempts++
			keysOf(t, tx.Scan(client.ScanOptions{Start: []byte("a"), End: []byte("b")}))
			if attempts == 1 {
				threshold, err := c.Put(ctx, []byte("other"), nil)
				if err != nil {
					return err
				}
				cluster.Change(func() { cluster.GCThreshold = threshold })
			}
			if reads {
				if _, err := tx.Get([]byte("c")); !errors.Is(err, client.ErrNotFound) {
					return err
				}
			}
			return tx.Put([]byte("a"), nil)
		})
		if err != nil || revision == 0 || attempts != 2 {
			t.Errorf("reads: %v; committed at %d after %d attempts, %v", reads, revision, attempts, err)
		}
		_ = c.Close()
	}
}

// A commit whose answer is lost takes effect once, although it has changed what the transaction had read. If
// no later attempt can find out, the outcome is unknown, and the function is not called again either.
func TestTransactionsWhoseAnswerIsLost(t *testing.T) {
	for _, x := range []struct {
		retries   int
		compacted bool // the snapshot becomes older than the retention
		is        error
	}{{1, false, nil}, {-1, false, client.ErrUndetermined}, {1, true, client.ErrUndetermined}} {
		cluster := routertest.NewCluster(1, 3, 1)
		c, err := client.Open(context.Background(), client.Options{
			Endpoints: []string{cluster.AddressOf(1)}, Logger: quiet(), Dialer: &routertest.Direct{Cluster: cluster}, MaxRetries: x.retries,
		})
		if err != nil {
			t.Fatal(err)
		}
		fill(t, c, "before")
		lost := false
		cluster.Change(func() {
			cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
				if cmd.Kind != shard.KindBatch || lost {
					return shard.Response{}, false
				}
				lost = true
				cluster.Apply(cmd)
				if x.compacted {
					cluster.GCThreshold = cmd.Compares[0].Revision + 1
				}
				return shard.Response{Err: shard.ErrUndetermined}, true
			}
		})
		calls := 0
		revision, err := c.Transact(context.Background(), func(tx *client.Tx) error {
			calls++
			return tx.Put([]byte("a"), []byte(keysOf(t, tx.Scan(client.ScanOptions{}))))
		})
		if errors.Is(err, client.ErrCompacted) {
			t.Errorf("%+v: the error tells a caller to begin again: %v", x, err)
		}
		kv, getErr := c.Get(context.Background(), []byte("a"))
		if getErr != nil || calls != 1 || string(kv.Value) != "before" || !errors.Is(err, x.is) || err == nil && kv.Revision != revision {
			t.Errorf("%+v: committed at %d after %d calls, %v; %+v, %v", x, revision, calls, err, kv, getErr)
		}
		_ = c.Close()
	}
}
