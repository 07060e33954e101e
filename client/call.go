package client

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// call is one operation for which a caller waits: its request, the memory that it needs, and what
// wakes the caller. Calls are reused, so one costs few allocations.
type call struct {
	request router.Request
	key     []byte // full key
	wake    chan struct{}
	set     *callSet // nil: the caller waits for this call alone
}

// callSet is a set of calls for which one caller waits.
type callSet struct {
	pending atomic.Int64
	wake    chan struct{}
}

var calls = sync.Pool{New: func() any { return &call{wake: make(chan struct{}, 1)} }}

// keptBytes bounds the key memory that a reused call keeps.
const keptBytes = 64 << 10

// Complete implements router.Completer.
func (x *call) Complete(*router.Request) {
	if g := x.set; g != nil {
		if g.pending.Add(-1) == 0 {
			g.wake <- struct{}{}
		}
		return
	}
	x.wake <- struct{}{}
}

// newCall returns a call whose command has its own keys, or none.
func newCall() *call { return calls.Get().(*call) }

// newKeyCall returns a call about one key. It refuses a key that is empty or too long.
func (c *Client) newKeyCall(key []byte) (x *call, err error) {
	x = newCall()
	if x.key, err = c.keys.appendKey(x.key[:0], key); err != nil {
		x.free()
		return nil, err
	}
	return x, nil
}

// free makes x available for reuse. Its request is done, and the router does not refer to it any
// more.
func (x *call) free() {
	x.request.Reset()
	x.set = nil
	if cap(x.key) > keptBytes {
		x.key = nil
	}
	calls.Put(x)
}

// write carries out a write that takes WithRetries, WithOperation and WithLease, and frees x.
func (c *Client) write(ctx context.Context, x *call, cmd *shard.Command, o callOptions) (shard.Result, error) {
	if o.lease != 0 {
		attach(cmd, o.lease)
	}
	routing := o.routerOptions()
	return c.do(ctx, x, cmd, &routing)
}

// attach gives the puts, adds and appends of a command a lease. The check of a delete refuses it.
func attach(cmd *shard.Command, lease LeaseID) {
	if cmd.Kind != shard.KindBatch {
		cmd.Lease = lease
	}
	attachToList(cmd.Then, lease, presentKeys(cmd, true))
	attachToList(cmd.Else, lease, presentKeys(cmd, false))
}

// attachToList leaves out the adds that cannot create their keys. These need no lease, and thus neither one that is
// alive nor cluster version 16.
func attachToList(ops []shard.BatchOp, lease LeaseID, present map[string]bool) {
	for i := range ops {
		switch o := &ops[i]; {
		case o.IsWrite() && !o.StoresValue():
			present = nil
		case o.StoresValue() && o.Lease == 0 && !(o.Kind == shard.KindAdd && present[string(o.Key)]):
			o.Lease = lease
		}
	}
}

// presentKeys returns keys that have a value when the compares of a batch hold, or when they do not. It returns nil if
// the batch has no add.
func presentKeys(cmd *shard.Command, held bool) (present map[string]bool) {
	if !cmd.HasAdd() {
		return nil
	}
	present = map[string]bool{}
	for _, c := range cmd.Compares {
		switch c.Kind {
		case shard.CompareValue, shard.CompareRevision, shard.ComparePresent:
			present[string(c.Key)] = held
		case shard.CompareAbsent:
			present[string(c.Key)] = !held && len(cmd.Compares) == 1
		}
	}
	return present
}

// do carries out one command and frees x.
func (c *Client) do(ctx context.Context, x *call, cmd *shard.Command, o *router.Options) (shard.Result, error) {
	err := ctx.Err()
	if err == nil {
		err = c.prepare(ctx, x, cmd, *o)
	}
	if err == nil {
		err = c.router.Submit(&x.request)
	}
	if err != nil {
		x.free()
		return shard.Result{}, err
	}
	cancelled := c.wait(ctx, x.wake, &x.request)
	res, err := c.result(&x.request)
	if !cancelled { // else the router's inbox may still refer to the request
		x.free()
	}
	return res, err
}

// result returns the outcome of a request that is done. It is called once for each.
func (c *Client) result(q *router.Request) (shard.Result, error) {
	c.report.noteAttempts(q.Attempts())
	res, err := q.Result()
	if err != nil {
		c.keys.trimError(err)
	}
	return res, err
}

// prepare makes x the call for a command. On a node, ctx names the user on whose behalf the client writes.
func (c *Client) prepare(ctx context.Context, x *call, cmd *shard.Command, o router.Options) error {
	o.OnBehalfOf = ctx
	o.User = attachingUser(ctx, cmd)
	if c.traceParent != nil {
		o.TraceParent = c.traceParent(ctx)
	}
	return c.router.Prepare(&x.request, cmd, &o, x)
}

// wait returns when wake has a value. If the context ends first it cancels the requests, and
// waits for the router to complete them, which takes one turn.
func (c *Client) wait(ctx context.Context, wake <-chan struct{}, requests ...*router.Request) (cancelled bool) {
	if ctx.Done() == nil {
		<-wake
		return false
	}
	select {
	case <-wake:
		return false
	case <-ctx.Done():
		for _, q := range requests {
			c.router.Cancel(q, ctx.Err())
		}
		<-wake
		return true
	}
}
