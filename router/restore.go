package router

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A restore's request goes from shard to shard, and sends one command at a time. Each attempt is cut to the
// route that it is sent by, so a split only makes the next attempt shorter. A second effect of these commands
// changes nothing. They are therefore repeated like reads: without the retry mark, and until the deadline.

// BeginRestore makes all shards that overlap a span of the user keyspace restoring, one after the other. Only
// the router of a node may. Shards of this restore stay as they are, also those in which it has ended.
//
// timeout is for each shard; 0: the router's. done is called exactly once, from a step. Its error is an
// InvalidError with Field "cluster" if a shard was written or belongs to another restore, or one of those of DoWith.
// After an error some shards may be restoring, and the call may be repeated.
func (r *Router) BeginRestore(restore shard.Restore, span shard.Span, timeout time.Duration, done func(error)) (cancel func()) {
	c := shard.Command{Kind: shard.KindBeginRestore, Restore: restore.ID, Revision: restore.Threshold, Key: bytes.Clone(span.Start)}
	return r.submitRestore(&restoreProgress{rest: c, end: bytes.Clone(span.End), timeout: timeout}, done)
}

// EndRestore lets all shards that overlap a span serve. It is otherwise like BeginRestore. Its error is an
// InvalidError if a shard does not belong to the restore.
func (r *Router) EndRestore(id shard.RestoreID, span shard.Span, timeout time.Duration, done func(error)) (cancel func()) {
	c := shard.Command{Kind: shard.KindEndRestore, Restore: id, Key: bytes.Clone(span.Start)}
	return r.submitRestore(&restoreProgress{rest: c, end: bytes.Clone(span.End), timeout: timeout}, done)
}

// CancelRestore takes a BeginRestore back that may have reached some shards, and bars it from the others. The shards
// serve as before, and take no other restore. It is otherwise like BeginRestore. Its error is an InvalidError if
// a shard has rows of the restore.
func (r *Router) CancelRestore(id shard.RestoreID, span shard.Span, timeout time.Duration, done func(error)) (cancel func()) {
	c := shard.Command{Kind: shard.KindEndRestore, Restore: id, Abort: true, Key: bytes.Clone(span.Start)}
	return r.submitRestore(&restoreProgress{rest: c, end: bytes.Clone(span.End), timeout: timeout}, done)
}

// Restore writes one or more rows to the restoring shards that hold their keys. It sends about shard.RestoreBytes
// at a time, so a caller gets its rate from several calls at once. The caller must not modify rows until done is called.
//
// timeout is for each command; 0: the router's. done is called exactly once, from a step. Its error is an
// InvalidError if a row is refused or a shard is not restoring under this ID, a DiskFullError, or one of those of
// DoWith. After an error some rows may be written, and the call may be repeated.
func (r *Router) Restore(id shard.RestoreID, rows shard.RestoreRows, timeout time.Duration, done func(error)) (cancel func()) {
	return r.submitRestore(&restoreProgress{rest: shard.Command{Kind: shard.KindRestore, Restore: id, Value: rows}, timeout: timeout}, done)
}

// restoreProgress is what remains to be done for the request of a restore.
type restoreProgress struct {
	rest    shard.Command // its key, or its rows, begin where the last command has ended
	end     []byte        // of the span of a begin or an end
	sent    int           // bytes of the rows that the current attempt has
	timeout time.Duration
}

func (r *Router) submitRestore(p *restoreProgress, done func(error)) (cancel func()) {
	q := &Request{completer: callback(func(_ shard.Result, err error) { done(err) })}
	if err := p.rest.Check(); err != nil {
		r.reject(q, err)
		return func() {}
	}
	p.rest.Op, p.timeout = r.NewOperationID(), cmp.Or(p.timeout, r.cfg.Timeout)
	q.router, q.kind, q.restore, q.key = r, p.rest.Kind, p, p.rest.RoutingKey()
	q.deadline.owner, q.backoff.owner = q, q
	if p.timeout > 0 {
		q.deadline.at = r.clock() + p.timeout
	}
	q.size, q.startRevision = requestBytes+min(len(p.rest.Value), shard.RestoreBytes), shard.MaxRevision
	if err := r.Submit(q); err != nil {
		r.reject(q, err)
		return func() {}
	}
	return func() { r.Cancel(q, context.Canceled) }
}

// encode returns the command for a shard that ends at a key. It reuses the memory of buffer.
func (p *restoreProgress) encode(buffer, shardEnd []byte) []byte {
	c := p.rest
	c.Value = shard.RestoreRows(c.Value).Cut(shardEnd)
	p.sent = len(c.Value)
	if need := commandOverhead + len(c.Key) + len(c.Value); cap(buffer) < need {
		buffer = make([]byte, 0, need)
	}
	return shard.AppendCommand(buffer[:0], &c)
}

// advance takes the result of a command, and reports whether anything remains.
func (p *restoreProgress) advance(res *shard.Result) bool {
	if p.rest.Kind == shard.KindRestore {
		p.rest.Value = p.rest.Value[p.sent:]
		return len(p.rest.Value) > 0
	}
	p.rest.Key = res.Resume
	return bytes.Compare(p.rest.Key, p.end) < 0
}

// continueRestore sends the next command of a restore's request, with a new deadline.
func (r *Router) continueRestore(q *Request) {
	q.key, q.history = q.restore.rest.RoutingKey(), history{startRevision: shard.MaxRevision}
	if timeout := q.restore.timeout; timeout > 0 {
		r.timers.clear(&q.deadline)
		r.timers.set(&q.deadline, r.now+timeout)
	}
	r.dispatch(q)
}
