package client_test

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const year = 365 * 24 * time.Hour

func TestRoundedTTLKeepsTheBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ttl := time.Duration(rapid.Int64Range(int64(client.LeaseTTLMin), int64(250*year)).Draw(t, "ttl"))
		rounded, step := client.RoundTTL(ttl)
		if rounded < ttl || rounded+step-ttl > max(2*time.Second, ttl/50) || rounded/(step/2) > 400 {
			t.Errorf("%v becomes %v and %v", ttl, rounded, step)
		}
	})
}

func TestBadTTL(t *testing.T) {
	_, c := openCluster(t, 1)
	key, minute := []byte("k"), client.WithTTL(time.Minute)
	for i, opts := range [][]client.CallOption{
		{client.WithTTL(0)}, {client.WithTTL(-time.Hour)}, {client.WithTTL(time.Second)}, {client.WithTTL(math.MaxInt64)},
		{minute, client.WithLease(7)}, {minute, client.WithOperation(must(c.NewOperation(t.Context())))},
	} {
		for name, put := range putsOf(t, c) {
			if err := put(key, opts...); !errors.As(err, new(*client.InvalidError)) {
				t.Errorf("%s with the options %d: %v", name, i, err)
			}
		}
	}
	if _, err := c.Delete(t.Context(), key, minute); !errors.As(err, new(*client.InvalidError)) {
		t.Errorf("a delete: %v", err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// putsOf returns the ways to put a new key.
func putsOf(t *testing.T, c *client.Client) map[string]func([]byte, ...client.CallOption) error {
	ctx := t.Context()
	return map[string]func([]byte, ...client.CallOption) error{
		"Put": func(key []byte, opts ...client.CallOption) error { return errorOf(c.Put(ctx, key, nil, opts...)) },
		"MultiPut": func(key []byte, opts ...client.CallOption) error {
			_, errs := c.MultiPut(ctx, []client.KeyValue{{Key: []byte("first")}, {Key: key}}, opts...)
			return errors.Join(errs...)
		},
		"CompareAndSwap": func(key []byte, opts ...client.CallOption) error {
			return errorOf(c.CompareAndSwap(ctx, key, client.IfAbsent(), nil, opts...))
		},
		"Batch": func(key []byte, opts ...client.CallOption) error {
			return errorOf(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(key, nil)}}, opts...))
		},
		"Transact": func(key []byte, opts ...client.CallOption) error {
			return errorOf(c.Transact(ctx, func(tx *client.Tx) error { return tx.Put(key, nil, opts...) }))
		},
	}
}

func TestAPutAppliesItsOptionsOnce(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	for name, put := range putsOf(t, c) {
		for i, other := range []client.CallOption{client.WithLease(0), client.WithTTL(year)} {
			applied := 0
			if err := put(append([]byte(name), byte(i)), other, client.CountingOption(&applied)); err != nil || applied != 1 {
				t.Errorf("%s with the option %d: applied %d times, %v", name, i, applied, err)
			}
		}
	}
}

func TestRevokedSharedLeaseIsReplaced(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx, ttl := t.Context(), client.WithTTL(year)
	for name, put := range putsOf(t, c) {
		for range 2 {
			if err := put([]byte(name), ttl); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			asRestore := shard.LeaseRequest{ID: must(c.Get(ctx, []byte(name))).Lease, Ownerless: true}
			must(c.AskLessor(ctx, shard.KindRevoke, asRestore))
		}
	}
	_, err := c.Transact(ctx, func(tx *client.Tx) error {
		return errors.Join(tx.Put([]byte("a"), nil, ttl), tx.Put([]byte("b"), nil, client.WithLease(7)))
	})
	if !errors.Is(err, client.ErrLeaseNotFound) {
		t.Errorf("beside a lease that does not exist: %v", err)
	}
}

// A process whose clock is ahead has granted the leases of the next seconds.
func TestLeaseOfAWrongClockIsNotShared(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, stop := exampleClient()
	defer stop()
	ctx, granted, early := t.Context(), make(chan error), map[client.LeaseID]bool{}
	for i := range int64(20) {
		id := sharedlease.Operation(101*time.Second, time.Now().UnixMilli()/500+i)
		c.Router().DoWith(shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{TTL: 101 * time.Second}},
			router.Options{Operation: client.Operation{ID: id}}, func(_ shard.Result, err error) { granted <- err })
		check(<-granted)
	}
	for l, err := range c.Leases(ctx) {
		early[must(l, err).ID] = true
	}
	time.Sleep(time.Second)
	must(c.Put(ctx, []byte("k"), nil, client.WithTTL(100*time.Second)))
	if id := must(c.Get(ctx, []byte("k"))).Lease; early[id] || !sharedlease.IsID(id) {
		t.Errorf("the key has the lease %v, which ends too soon or can be revoked", id)
	}
}

// BenchmarkMillionKeys puts a million keys with one TTL below ten prefixes, and lists these.
func BenchmarkMillionKeys(b *testing.B) {
	c, stop := exampleClient()
	defer stop()
	ctx := b.Context()
	for _, keys := range []int{1000, 1_000_000} {
		pairs := make([]client.KeyValue, keys)
		for i := range pairs {
			pairs[i].Key = fmt.Appendf(nil, "%d/%d/%07d", keys, i%10, i)
		}
		_, errs := c.MultiPut(ctx, pairs, client.WithTTL(10*time.Minute))
		check(errors.Join(errs...))
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			o := client.ListOptions{Prefix: fmt.Append(nil, keys, "/"), Delimiter: []byte("/")}
			before := c.Router().Stats().Attempts
			for b.Loop() {
				if children, _, err := c.ListPage(ctx, o); len(children) != 10 {
					b.Fatal(children, err)
				}
			}
			b.ReportMetric(float64(c.Router().Stats().Attempts-before)/float64(b.N), "requests/op")
			leases := 0.0
			for l, err := range c.Leases(ctx) {
				must(l, err)
				leases++
			}
			b.ReportMetric(leases, "leases")
		})
	}
}
