package replica

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

func rangeBatch(kind shard.Kind, start, end string) shard.Command {
	return shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 1, Sequence: 1}, Then: []shard.BatchOp{{Kind: kind, Key: []byte(start), End: []byte(end)}}}
}

// silentShards gives up on the shards that the store does not lead.
type silentShards struct{ *testShards }

func (silentShards) Do(_ shard.Command, _ time.Duration, done func(shard.Result, error)) (cancel func()) {
	done(shard.Result{}, &router.GaveUpError{Cause: context.DeadlineExceeded, Last: shard.ErrUnavailable})
	return func() {}
}

func TestLargeDeleteIsRefusedForASilentShard(t *testing.T) {
	x := newTransactionStore(t)
	x.shards.known = append(x.shards.known, shard.Span{Start: []byte("\x02t"), End: []byte("\x02z")})
	x.store.cfg.Shards = silentShards{&x.shards}
	a := x.send(target(7), rangeBatch(shard.KindDeleteAll, "\x02b", "\x02x"))
	x.settle()
	if err, ok := errors.AsType[*shard.NotReadyError](a.response(t).Err); !ok || !strings.Contains(err.Reason, "one of its shards has not answered") {
		t.Errorf("%+v", a.response(t))
	}
	for _, r := range x.store.Replicas() {
		if r.parts.Load() != nil {
			t.Errorf("shard %d has a part", r.shardID)
		}
	}
}

// No group applies anything here.
func TestSoleDeleteOfTooManyKeysIsNotProposed(t *testing.T) {
	x := newTransactionStore(t)
	x.putOldKeys(shard.DeleteRangeMax+1, false)
	a := x.send(target(7), rangeBatch(shard.KindDeleteRange, "\x02b", "\x02t"))
	x.env.Advance(100)
	if p := a.response(t); shard.RefusedInput(p.Err) != shard.InputBatch {
		t.Errorf("%+v", p)
	}
}

func TestRetryDoesNotWaitForItsOwnSweep(t *testing.T) {
	x := newTransactionStore(t)
	c := rangeBatch(shard.KindDeleteAll, "\x02b", "\x02m")
	r, _ := x.store.replicas.get(7)
	r.parts.Store(&[]*shard.Part{shard.NewSweep(&shard.Transaction{Op: c.Op}, c.Then, 42)})
	c.Retry = true
	a := x.send(target(7), c)
	x.env.Advance(100)
	if p := a.response(t); p.Err != nil || p.Result.Revision != 42 || !p.Result.Found {
		t.Errorf("%+v", p)
	}
}
