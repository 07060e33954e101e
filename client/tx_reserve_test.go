package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// putSteadily begins 100 puts a second, even if earlier ones have not returned. stop returns the longest time of one.
func putSteadily(t *testing.T, put func(n int) error) (stop func() time.Duration) {
	var all sync.WaitGroup
	var mu sync.Mutex
	var longest time.Duration
	var stopped atomic.Bool
	all.Go(func() {
		for n, ticks := 0, time.Tick(10*time.Millisecond); !stopped.Load(); n++ {
			all.Go(func() {
				began := time.Now()
				if err := put(n); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				longest = max(longest, time.Since(began))
			})
			<-ticks
		}
	})
	return func() time.Duration {
		stopped.Store(true)
		all.Wait()
		return longest
	}
}

// The simulation checks how long the puts wait, because its clock does not depend on the machine's load.
func TestSlowTransactionsWin(t *testing.T) {
	cputest.Long(t)
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	must(pb.NewAdminClient(cluster.Conn()).SplitShard(ctx, &pb.SplitShardRequest{Keys: keys("app/m")}))
	c, other := cluster.Client().WithPrefix([]byte("app/")), cluster.Client().WithPrefix([]byte("app/"))
	etcd := etcdpb.NewKVClient(cluster.Conn())
	for _, x := range []struct {
		name    string
		scans   bool
		written []string // the function reads "busy"
		clients []*client.Client
	}{
		{"one shard", false, []string{"busy"}, []*client.Client{c}},
		{"decided in the busy shard", false, []string{"busy", "x"}, []*client.Client{c}},
		{"only read, in another shard", false, []string{"x"}, []*client.Client{c}},
		{"a range", true, []string{"x"}, []*client.Client{c}},
		{"in turn", false, []string{"busy"}, []*client.Client{c, c, c, other}},
	} {
		stop := putSteadily(t, func(n int) (err error) {
			key := "busy"
			if x.scans {
				key = fmt.Sprint("busy/", n)
			}
			switch {
			case x.scans && n%3 == 0:
				_, _, err = other.Append(ctx, []byte("busy/outbox/"), nil, nil)
			case n%2 == 0:
				_, err = other.Put(ctx, []byte(key), nil)
			default:
				_, err = etcd.Put(ctx, &etcdpb.PutRequest{Key: []byte("app/" + key)})
			}
			return err
		})
		var all sync.WaitGroup
		attempts := make([]int, len(x.clients))
		for i, c := range x.clients {
			all.Go(func() {
				_, err := c.Transact(ctx, func(tx *client.Tx) error {
					tx.ReserveOnConflict()
					tx.SetMaxAttempts(5)
					if attempts[i] = tx.Attempt(); x.scans {
						keysOf(t, tx.Scan(client.ScanOptions{Start: []byte("b"), End: []byte("c")}))
					} else {
						_, _ = tx.Get([]byte("busy"))
					}
					time.Sleep(100 * time.Millisecond)
					for _, key := range x.written {
						_ = tx.Put([]byte(key), nil)
					}
					return nil
				})
				if err != nil {
					t.Errorf("%s: %v", x.name, err)
				}
			})
		}
		all.Wait()
		t.Logf("%s: attempts %v, the longest put took %v", x.name, attempts, stop())
	}
}

func TestStarvingTransactSaysWhatHelps(t *testing.T) {
	cputest.Long(t)
	ctx, cluster := t.Context(), clustertest.Start(t, clustertest.Config{})
	permission := &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte("readable")}
	auth := etcdpb.NewAuthClient(cluster.ConnAs("root", "secret"))
	enableUsers(t, cluster)
	must(auth.RoleGrantPermission(ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: "alice", Perm: permission}))
	alice, root := cluster.ClientAs("alice", "secret"), cluster.ClientAs("root", "secret")
	old := clustertest.Start(t, clustertest.Config{Version: clusterversion.V15}).Client()
	slow := func(tx *client.Tx) {
		tx.ReserveOnConflict()
		time.Sleep(shard.ReservationTimeMax)
	}
	for _, x := range []struct {
		c, other *client.Client
		key      string
		each     func(*client.Tx)
		want     string
	}{
		{alice, root, "app/k", func(*client.Tx) {}, "call Tx.ReserveOnConflict"},
		{alice, root, "readable", (*client.Tx).ReserveOnConflict, `no permission to write key "readable"`},
		{alice, root, "app/k", slow, "make the function shorter"},
		// The put within the third attempt waits until that attempt's reservation has lapsed.
		{alice, root, "app/k", (*client.Tx).ReserveOnConflict, "the function and its commit take"},
		{old, old, "app/k", (*client.Tx).ReserveOnConflict, "kiloraft upgrade finalize"},
	} {
		_, err := x.c.Transact(ctx, func(tx *client.Tx) error {
			tx.SetMaxAttempts(3)
			_, _ = tx.Get([]byte(x.key))
			must(x.other.Put(ctx, []byte(x.key), nil))
			x.each(tx)
			return tx.Put([]byte("app/result"), nil)
		})
		if conflictKey(err) != x.key || !strings.Contains(err.Error(), x.want) || errors.Is(err, client.ErrDenied) {
			t.Errorf("want %q, got %v", x.want, err)
		}
	}
}

// However an attempt ends, the next transaction gets the key at once. Else it would wait for the lapse.
func TestReservationEndsWithItsAttempt(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{}).Client()
	key := []byte("k")
	for name, end := range map[string]func(cancel func()) error{
		"a commit": func(func()) error { return nil },
		"an error": func(func()) error { return errors.New("no") },
		"a panic":  func(func()) error { panic("no") },
		"a cancel": func(cancel func()) error { cancel(); return nil },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var lastConflict time.Time
		func() {
			defer func() { _ = recover() }()
			_, _ = c.Transact(ctx, func(tx *client.Tx) error {
				tx.ReserveOnConflict()
				_, _ = tx.Get(key)
				_ = tx.Put(key, nil)
				if tx.Attempt() == 3 {
					return end(cancel)
				}
				_, err := c.Put(ctx, key, nil)
				lastConflict = time.Now()
				return err
			})
		}()
		cancel()
		must(c.Put(t.Context(), key, nil))
		if took := time.Since(lastConflict); took >= shard.ReservationTimeMax {
			t.Errorf("after %s, a put ends %v after the last conflict", name, took)
		}
	}
}
