package client

import (
	"cmp"
	"context"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Bounds of what one MultiGet or MultiPut has under way at once.
const (
	multiOpsMax   = 4096
	multiBytesMax = 32 << 20
)

// MultiGet reads many keys at the same time. Each value is the latest; they are not of one
// moment, unless they are read AtRevision. found[i] belongs to keys[i]; its Revision is 0 if the
// key has no value. The error is that of the first key that could not be read.
func (c *Client) MultiGet(ctx context.Context, keys [][]byte, opts ...CallOption) (found []KeyValue, err error) {
	c, report := c.observe(ctx, "MultiGet")
	defer report.end(&err)
	o, err := collectOptions(takesRevision|takesAnyReplica|takesStale|takesKeysOnly|takesTentative, opts)
	if err != nil {
		return nil, &OpError{Op: "get", Err: err}
	}
	found = make([]KeyValue, len(keys))
	m := multi{client: c, options: &router.Options{},
		key:  func(i int) []byte { return keys[i] },
		size: func(i int) int { return len(keys[i]) },
		command: func(i int, x *call) shard.Command {
			return shard.Command{Kind: shard.KindGet, Key: x.key, Revision: o.readRevision(), KeysOnly: o.keysOnly,
				AnyReplica: o.anyReplica || o.stale, Stale: o.stale, Poll: o.tentative}
		},
		report: func(i int, res *shard.Result, e error) {
			found[i].Key = keys[i]
			switch {
			case e != nil && err == nil:
				err = &OpError{Op: "get", Key: keys[i], Err: e}
			case e == nil && res.Found:
				found[i].Value, found[i].Revision, found[i].KeyMeta = res.Value, res.Revision, res.KeyMeta
			}
		}}
	m.run(ctx, len(keys))
	if err != nil {
		return nil, err
	}
	return found, nil
}

// MultiPut writes many pairs at the same time. It is not atomic: revisions[i] and errs[i] belong
// to pairs[i], and errs is nil if every pair was written. WithRetries, WithLease and WithTTL apply to each pair.
// If an option is refused, no pair is written. Once a pair has timed out, those that were not sent yet fail too.
//
// Pairs with the same key are written in their order, so the last value stays. Each is sent when the one before has
// ended, so the call takes a round trip for each repetition of its most frequent key.
func (c *Client) MultiPut(ctx context.Context, pairs []KeyValue, opts ...CallOption) (revisions []Revision, errs []error) {
	c, report := c.observe(ctx, "MultiPut")
	defer func() {
		first := cmp.Or(errs...)
		report.end(&first)
	}()
	o, err := collectOptions(takesRetries|takesLease|takesTTL, opts)
	for i := 0; err == nil && i < len(pairs); i++ {
		err = c.checkKeepsLease(ctx, pairs[i].Key, o.lease)
	}
	if err != nil {
		return refusePairs(pairs, err)
	}
	return putInOrder(pairs, untilGivenUp(func(pairs []KeyValue) ([]Revision, []error) {
		if o.ttl != nil {
			return c.multiPutWithTTL(ctx, pairs, o)
		}
		return c.multiPut(ctx, pairs, o)
	}))
}

func refusePairs(pairs []KeyValue, err error) (revisions []Revision, errs []error) {
	for i := range pairs {
		errs = append(errs, &OpError{Op: "put", Key: pairs[i].Key, Err: err})
	}
	return make([]Revision, len(pairs)), errs
}

// untilGivenUp returns a put that refuses all pairs once a pair of an earlier call has given up.
func untilGivenUp(put func([]KeyValue) ([]Revision, []error)) func([]KeyValue) ([]Revision, []error) {
	var unsent error
	return func(pairs []KeyValue) ([]Revision, []error) {
		if unsent != nil {
			return refusePairs(pairs, unsent)
		}
		revisions, errs := put(pairs)
		for i := 0; i < len(errs) && unsent == nil; i++ {
			unsent = unsentAfter(errs[i])
		}
		return revisions, errs
	}
}

func (c *Client) multiPut(ctx context.Context, pairs []KeyValue, o callOptions) (revisions []Revision, errs []error) {
	revisions = make([]Revision, len(pairs))
	routing := o.routerOptions()
	m := multi{client: c, options: &routing,
		key:  func(i int) []byte { return pairs[i].Key },
		size: func(i int) int { return len(pairs[i].Key) + len(pairs[i].Value) },
		command: func(i int, x *call) shard.Command {
			return shard.Command{Kind: shard.KindPut, Key: x.key, Value: pairs[i].Value, Lease: o.lease}
		},
		report: func(i int, res *shard.Result, e error) {
			revisions[i] = res.Revision
			if e != nil {
				if errs == nil {
					errs = make([]error, len(pairs))
				}
				errs[i] = &OpError{Op: "put", Key: pairs[i].Key, Err: e}
			}
		}}
	m.run(ctx, len(pairs))
	return revisions, errs
}

// multi carries out many commands for one caller.
type multi struct {
	client  *Client
	options *router.Options
	key     func(i int) []byte                      // of the i-th command
	size    func(i int) int                         // bytes of the i-th command
	command func(i int, x *call) shard.Command      // the i-th command, whose key x holds
	report  func(i int, res *shard.Result, e error) // called for each command, in order

	unsent error // of all later portions, once a command has given up
}

// run carries out count commands, in portions that keep the bounds.
func (m *multi) run(ctx context.Context, count int) {
	for start := 0; start < count; {
		end, bytes := start, 0
		for end < count && end-start < multiOpsMax && bytes < multiBytesMax {
			bytes += m.client.keys.prefixBytes() + m.size(end)
			end++
		}
		m.runPortion(ctx, start, end)
		start = end
	}
}

func (m *multi) runPortion(ctx context.Context, start, end int) {
	g := &callSet{wake: make(chan struct{}, 1)}
	portion := make([]*call, end-start)
	requests := make([]*router.Request, 0, end-start)
	errs := make([]error, end-start)
	for i := range portion {
		x := newCall()
		portion[i] = x
		if errs[i] = cmp.Or(m.unsent, ctx.Err()); errs[i] == nil {
			x.key, errs[i] = m.client.keys.appendKey(x.key[:0], m.key(start+i))
		}
		if errs[i] == nil {
			cmd := m.command(start+i, x)
			errs[i] = m.client.prepare(ctx, x, &cmd, *m.options)
		}
		if errs[i] == nil {
			x.set = g
			requests = append(requests, &x.request)
		}
	}
	g.pending.Store(int64(len(requests)))
	cancelled := false
	if len(requests) > 0 {
		if err := m.client.router.Submit(requests...); err != nil {
			for i := range errs {
				if errs[i] == nil {
					errs[i] = err
				}
			}
		} else {
			cancelled = m.client.wait(ctx, g.wake, requests...)
		}
	}
	for i, x := range portion {
		var res shard.Result
		if errs[i] == nil {
			res, errs[i] = m.client.result(&x.request)
		}
		if errs[i] != nil && m.unsent == nil {
			m.unsent = unsentAfter(errs[i])
		}
		m.report(start+i, &res, errs[i])
		if !cancelled {
			x.free()
		}
	}
}
