// Package recipes runs clientv3's recipes with the keys of each in 16 shards. It needs a cluster at ETCD_ENDPOINTS, and the
// binary KILORAFT to split its shards.
package recipes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/test/etcd/cli"
)

const shards = 16

type fixture struct {
	*testing.T
	ctx    context.Context
	client *clientv3.Client
	prefix string
}

func setup(t *testing.T) *fixture {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	c, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Getenv("ETCD_ENDPOINTS"), ","), Logger: zap.NewNop()})
	f := &fixture{T: t, ctx: ctx, client: c, prefix: fmt.Sprintf("recipes/%s/%08x", t.Name(), rand.Uint32())}
	f.must(err)
	context.AfterFunc(ctx, func() { _ = c.Close() }) // some recipes take no context
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) session() *concurrency.Session {
	s, err := concurrency.NewSession(f.client)
	f.must(err)
	f.Cleanup(func() { _ = s.Close() }) // the test may have closed it
	return s
}

// awaitKeys returns the keys of the test as soon as there are n.
func (f *fixture) awaitKeys(n int) *clientv3.GetResponse {
	for {
		res, err := f.client.Get(f.ctx, f.prefix, clientv3.WithPrefix())
		f.must(err)
		if len(res.Kvs) == n {
			return res
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// spread waits for 16 keys, and makes each the first one of a new shard.
func (f *fixture) spread() {
	args := []any{"shard", "split"}
	for _, kv := range f.awaitKeys(shards).Kvs {
		args = append(args, "--at", string(kv.Key))
	}
	var splits []struct {
		Child int `json:"new_shard"`
	}
	f.must(cli.Run(f.ctx, os.Getenv("ETCD_ENDPOINTS"), &splits, args...))
	children := map[int]bool{}
	for _, s := range splits {
		children[s.Child] = true
	}
	if len(children) != shards {
		f.Fatalf("the keys are not in %d shards: %v", shards, splits)
	}
}

// The mutex protects a counter that is read and written without a condition.
func TestMutex(t *testing.T) {
	const turns = 3
	f := setup(t)
	counter := "counter/" + f.prefix
	_, err := f.client.Put(f.ctx, counter, "")
	f.must(err)
	increment := func(m *concurrency.Mutex) error {
		if err := m.Lock(f.ctx); err != nil {
			return err
		}
		res, err := f.client.Get(f.ctx, counter)
		if err != nil {
			return err
		}
		if _, err := f.client.Put(f.ctx, counter, string(res.Kvs[0].Value)+"x"); err != nil {
			return err
		}
		return m.Unlock(f.ctx)
	}
	first := concurrency.NewMutex(f.session(), f.prefix)
	f.must(first.Lock(f.ctx))
	var waiters errgroup.Group
	for range shards - 1 {
		m := concurrency.NewMutex(f.session(), f.prefix)
		waiters.Go(func() (err error) {
			for i := 0; i < turns && err == nil; i++ {
				err = increment(m)
			}
			return err
		})
	}
	f.spread()
	f.must(first.Unlock(f.ctx))
	f.must(waiters.Wait())
	res, err := f.client.Get(f.ctx, counter)
	f.must(err)
	if got, want := len(res.Kvs[0].Value), turns*(shards-1); got != want {
		t.Errorf("the counter is %d after %d increments", got, want)
	}
}

// Candidates win in the order of their arrival, whether the leader resigns or loses its session.
func TestElection(t *testing.T) {
	f := setup(t)
	var sessions [shards]*concurrency.Session
	var elections [shards]*concurrency.Election
	for _, i := range rand.Perm(shards) { // so the order of arrival is not that of the keys
		sessions[i] = f.session()
		elections[i] = concurrency.NewElection(sessions[i], f.prefix)
	}
	winners := make(chan string, shards)
	for i, e := range elections {
		go func() { winners <- fmt.Sprint(i, e.Campaign(f.ctx, strconv.Itoa(i))) }()
		f.awaitKeys(i + 1)
	}
	f.spread()
	observed := concurrency.NewElection(f.session(), f.prefix).Observe(f.ctx)
	for i, e := range elections {
		if got, want := <-winners, fmt.Sprint(i, nil); got != want {
			t.Fatalf("the winner and its error are %s, want %s", got, want)
		}
		if leader := (<-observed).Kvs; len(leader) != 1 || string(leader[0].Value) != strconv.Itoa(i) {
			t.Fatalf("%v is observed while %d leads", leader, i)
		}
		if len(winners) > 0 {
			t.Fatalf("%s has won while %d leads", <-winners, i)
		}
		if i%2 == 0 {
			f.must(e.Resign(f.ctx))
		} else {
			f.must(sessions[i].Close())
		}
	}
}

// Transfers between accounts take effect once. The balance of an account is the length of its value.
func TestSTM(t *testing.T) {
	const opening, transfers = 100, 25
	f := setup(t)
	account := func(i int) string { return fmt.Sprintf("%s/%02d", f.prefix, i) }
	for i := range shards {
		_, err := f.client.Put(f.ctx, account(i), strings.Repeat("x", opening))
		f.must(err)
	}
	f.spread()
	var changes [shards]atomic.Int64
	var clients errgroup.Group
	for _, level := range []concurrency.Isolation{concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads} {
		clients.Go(func() (err error) {
			for i := 0; i < transfers && err == nil; i++ {
				pair := rand.Perm(shards)
				changes[pair[0]].Add(-1)
				changes[pair[1]].Add(1)
				_, err = concurrency.NewSTM(f.client, func(s concurrency.STM) error {
					source, target := account(pair[0]), account(pair[1])
					s.Put(source, s.Get(source)[1:])
					s.Put(target, s.Get(target)+"x")
					return nil
				}, concurrency.WithIsolation(level))
			}
			return err
		})
	}
	f.must(clients.Wait())
	for i, kv := range f.awaitKeys(shards).Kvs {
		if want := opening + int(changes[i].Load()); len(kv.Value) != want {
			t.Errorf("account %d has %d, want %d", i, len(kv.Value), want)
		}
	}
}

// Competing consumers get each item once, and in order.
func TestQueue(t *testing.T) {
	const consumerCount = 4
	f := setup(t)
	q := recipe.NewQueue(f.client, f.prefix)
	for i := range shards {
		f.must(q.Enqueue(strconv.Itoa(i)))
	}
	f.spread()
	var taken [shards]atomic.Bool
	var consumers errgroup.Group
	for range consumerCount {
		consumers.Go(func() error {
			last := -1
			for range shards / consumerCount {
				value, err := q.Dequeue()
				if err != nil {
					return err
				}
				item, err := strconv.Atoi(value)
				if err != nil || item <= last || taken[item].Swap(true) {
					return fmt.Errorf("item %q after %d is out of order, or was taken before", value, last)
				}
				last = item
			}
			return nil
		})
	}
	f.must(consumers.Wait())
	f.awaitKeys(0)
}

// Nobody passes either side of the double barrier before all have reached it.
func TestBarrier(t *testing.T) {
	const count = shards + 1
	f := setup(t)
	var entering, leaving atomic.Int32
	var members errgroup.Group
	for i := range count {
		if i == shards {
			f.spread()
		}
		b := recipe.NewDoubleBarrier(f.session(), f.prefix, count)
		members.Go(func() error {
			entering.Add(1)
			if err := b.Enter(); err != nil || entering.Load() != count {
				return fmt.Errorf("entered with %d of %d: %v", entering.Load(), count, err)
			}
			leaving.Add(1)
			if err := b.Leave(); err != nil || leaving.Load() != count {
				return fmt.Errorf("left with %d of %d: %v", leaving.Load(), count, err)
			}
			return nil
		})
	}
	f.must(members.Wait())
}
