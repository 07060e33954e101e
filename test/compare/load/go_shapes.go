package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kiloraft/kiloraft/client"
)

// goShapes compare the Go clients of the two stores: Kiloraft's Transact and Add with clientv3's STM.
var goShapes = []shape{
	{name: "go-read-1", goClients: 1, operate: increment(counters), check: checkCounters},
	{name: "go-reads-10", goClients: 1, operate: readThenTransfer(10, 1), check: checkSum},
	{name: "go-multiget-100", goClients: 1, operate: readThenTransfer(100, 100), check: checkSum},
	{name: "go-counters-16", goClients: 32, operate: increment(counters), check: checkCounters},
	{name: "go-add", goClients: 32, operate: (*shapeClient).add, check: checkCounters},
}

const counters = 16

// GoClients returns the number of clients of a shape that compares the Go clients, and 0 for any other shape.
func GoClients(name string) int {
	for _, s := range goShapes {
		if s.name == name {
			return s.goClients
		}
	}
	return 0
}

// transaction is what the shapes need of a transaction of either client.
type transaction interface {
	// get reads keys with as few requests as it can. The value of a missing key is empty.
	get(keys ...string) (values []string, err error)
	put(key, value string) error
}

// stmTransaction reads keys one after the other, because an STM has no call that returns several.
type stmTransaction struct{ concurrency.STM }

func (t stmTransaction) get(keys ...string) (values []string, _ error) {
	for _, key := range keys {
		values = append(values, t.Get(key))
	}
	return values, nil
}

func (t stmTransaction) put(key, value string) error {
	t.Put(key, value)
	return nil
}

type nativeTransaction struct{ *client.Tx }

func (t nativeTransaction) get(keys ...string) ([]string, error) {
	if len(keys) == 1 {
		kv, err := t.Get([]byte(keys[0]))
		if errors.Is(err, client.ErrNotFound) {
			err = nil
		}
		return []string{string(kv.Value)}, err
	}
	names, values := make([][]byte, len(keys)), make([]string, len(keys))
	for i, key := range keys {
		names[i] = []byte(key)
	}
	found, err := t.MultiGet(names)
	for i, kv := range found {
		if kv != nil {
			values[i] = string(kv.Value)
		}
	}
	return values, err
}

func (t nativeTransaction) put(key, value string) error { return t.Put([]byte(key), []byte(value)) }

// transact runs a transaction until it commits.
func (c *shapeClient) transact(ctx context.Context, apply func(transaction) error) (err error) {
	if c.native == nil {
		_, err = c.runSTM(ctx, func(stm concurrency.STM) error { return apply(stmTransaction{stm}) })
		return err
	}
	_, err = c.native.Transact(ctx, func(tx *client.Tx) error {
		if tx.Attempt() > 1 {
			c.retries++
		}
		return apply(nativeTransaction{tx})
	})
	return err
}

// readThenTransfer returns an operation that reads accounts, so many at a time, and moves money between the first two.
func readThenTransfer(reads, atATime int) func(*shapeClient, context.Context) error {
	return func(c *shapeClient, ctx context.Context) error {
		keys, first := make([]string, reads), rand.N(accounts)
		for i := range keys {
			keys[i] = accountKey((first + i*accountStride) % accounts)
		}
		return c.transact(ctx, func(t transaction) error {
			var balances []int
			for some := range slices.Chunk(keys, atATime) {
				values, err := t.get(some...)
				if err != nil {
					return err
				}
				for _, value := range values {
					balance, err := parseBalance(value)
					if err != nil {
						return err
					}
					balances = append(balances, balance)
				}
			}
			return errors.Join(t.put(keys[0], strconv.Itoa(balances[0]-1)), t.put(keys[1], strconv.Itoa(balances[1]+1)))
		})
	}
}

// tally counts the additions of a measurement. Its counters have a name of their own, so they begin at 0.
type tally struct {
	name                string
	acknowledged, begun atomic.Int64
}

func newTally() *tally { return &tally{name: "counter-" + strconv.FormatUint(rand.Uint64(), 36)} }

// key returns that of a counter. They are spread evenly over the buckets.
func (t *tally) key(counter int) string { return keyBeside(counter*accounts/counters, t.name) }

// count makes an addition. One that fails may have taken effect.
func (t *tally) count(addition func() error) error {
	t.begun.Add(1)
	err := addition()
	if err == nil {
		t.acknowledged.Add(1)
	}
	return err
}

// increment returns an operation that reads one of some counters, and puts it back larger by 1.
func increment(among int) func(*shapeClient, context.Context) error {
	return func(c *shapeClient, ctx context.Context) error {
		key := c.tally.key(rand.N(among))
		return c.tally.count(func() error {
			return c.transact(ctx, func(t transaction) error {
				values, err := t.get(key)
				if err != nil {
					return err
				}
				n, err := parseCounter(values[0])
				if err != nil {
					return err
				}
				return t.put(key, strconv.FormatInt(n+1, 10))
			})
		})
	}
}

// add adds 1 to the first counter. etcd needs a transaction for that.
func (c *shapeClient) add(ctx context.Context) error {
	if c.native == nil {
		return increment(1)(c, ctx)
	}
	return c.tally.count(func() error {
		_, _, err := c.native.Add(ctx, []byte(c.tally.key(0)), 1)
		return err
	})
}

// parseCounter takes a missing counter for 0.
func parseCounter(value string) (int64, error) {
	n, err := strconv.ParseInt(cmp.Or(value, "0"), 10, 64)
	if err != nil {
		return 0, wrongResult("a counter has the value %q", value)
	}
	return n, nil
}

// checkCounters returns an error if an addition was lost, or has counted twice.
func checkCounters(ctx context.Context, clients []*shapeClient) error {
	t := clients[0].tally
	var gets []clientv3.Op
	for i := range counters {
		gets = append(gets, clientv3.OpGet(t.key(i)))
	}
	answer, err := clients[0].store.Txn(ctx).Then(gets...).Commit()
	if err != nil {
		return fmt.Errorf("reading the counters: %w", err)
	}
	var sum int64
	for _, response := range answer.Responses {
		for _, kv := range response.GetResponseRange().GetKvs() {
			n, err := parseCounter(string(kv.Value))
			if err != nil {
				return err
			}
			sum += n
		}
	}
	if least, most := t.acknowledged.Load(), t.begun.Load(); sum < least || sum > most {
		return wrongResult("the counters have %d after %d additions, of which %d were acknowledged", sum, most, least)
	}
	return nil
}
