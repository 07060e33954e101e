package client

import (
	"context"
	"fmt"
	"strconv"

	"github.com/kiloraft/kiloraft/shard"
)

// CounterError: an add has failed, and its whole request has written nothing. Its fields are:
//
//	Key       []byte  of the add; of the first one in the list, if several fail
//	Delta     int64   of the add
//	Overflow  bool    the sum is not an int64; if it is not set, the key's value is not a counter
//	Counter   int64   the value of the counter, if Overflow is set
type CounterError = shard.CounterError

// AddOp adds delta to a counter, as Client.Add does. Its OpResult has the Sum. If it fails, the batch writes nothing and
// returns a CounterError. An add in the list that is not carried out cannot fail.
//
// A batch over several shards is decided in the shard of its first add, where it holds no key. Counters in other shards
// are held until the commit, so put the busiest counter first.
func AddOp(key []byte, delta int64) BatchOp {
	return BatchOp{Kind: shard.KindAdd, Key: key, Delta: delta}
}

// Add adds delta to a counter atomically, and returns the sum and the revision of the write. It takes effect once, and
// a retry returns the same sum. Adds do not conflict with each other, so many callers can share one counter. It takes
// the options of Put, and needs the permissions to read and to write the key.
//
// WithTTL and WithLease apply only if the add creates the key, so a counter expires however busy it is. An existing key
// keeps its lease, or stays without one. These two options need cluster version 16.
//
// A counter is a decimal int64 as text, which any client can get, put or watch. A missing key counts as 0. A sign,
// leading zeros and surrounding white space are accepted, within 32 bytes: "+5", "005" and "5\n" are all 5. The sum is
// stored without them, except for a minus. An empty value is not a counter.
//
// If the key has another value, or the sum is not an int64, Add fails with a CounterError and writes nothing.
func (c *Client) Add(ctx context.Context, key []byte, delta int64, opts ...CallOption) (
	sum int64, revision Revision, err error) {
	c, report := c.observe(ctx, "Add")
	defer report.end(&err)
	var res BatchResult
	o, err := collectOptions(takesWrite|takesTTL, opts)
	if err == nil {
		err = c.checkKeepsLease(ctx, key, o.lease)
	}
	if err == nil {
		err = c.writeWithTTL(ctx, o, func(o callOptions) (err error) {
			res, err = c.smallBatch(ctx, &BatchRequest{Then: []BatchOp{AddOp(key, delta)}}, o)
			return err
		})
	}
	if err != nil {
		return 0, 0, &OpError{Op: "add", Key: key, Err: err}
	}
	return res.Results[0].Sum, res.Revision, nil
}

// addFailure returns the error of a list that was carried out with some results, or nil if none of its adds has failed.
func addFailure(executed []BatchOp, results []shard.Result) error {
	place := shard.FailedAdd(results)
	if place < 0 {
		return nil
	}
	if place < len(executed) && executed[place].Kind == shard.KindAdd {
		o := &executed[place]
		if _, err := shard.AddToCounter(o.Key, results[place].Value, true, o.Delta); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: operation %d is reported as an add that has failed", shard.ErrMalformed, place)
}

// sumOf returns the sum in the result of an add that has succeeded.
func sumOf(res *shard.Result) (int64, error) {
	sum, err := strconv.ParseInt(string(res.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: the sum of an add is not a number", shard.ErrMalformed)
	}
	return sum, nil
}
