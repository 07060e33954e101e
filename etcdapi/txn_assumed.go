package etcdapi

// Most transactions are sent before anything is read. If the failure branch writes nothing, the first plan assumes that
// the compares hold, which makes them its guards. If one fails, the shard's leader names a revision at which it does,
// and takes none unless the transaction has lost a race (replica/screen.go). The failure branch is read there.

import (
	"bytes"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// errGuardFailed ends the commit of an assumed plan. The view is then at a revision at which a guard fails.
var errGuardFailed = errors.New("a guard of the transaction has failed")

// guardFailure is what it means if the commit of an assumed plan ends with errGuardFailed.
type guardFailure byte

const (
	eitherBranch guardFailure = iota // the plan has guards of its own, so the compares have to be read
	compareFails                     // the guards are the compares, so the transaction takes its failure branch
	keyIsMissing                     // the only guard is that of guardChange
)

// ShardMap is what a node's own replicas know of the cluster's shards. *replica.Store is one, and describes the
// methods. They do not block.
type ShardMap interface {
	CanScreen(keys [][]byte) bool
	HasSeveral(span shard.Span) bool
}

// mayAssume reports whether a transaction that could be planned on the latest state need not read its compares.
func (s *kvService) mayAssume(r *pb.TxnRequest) bool {
	writes := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
	isTooLong := func(c *pb.Compare) bool { return len(c.Key) > client.KeyBytesMax }
	if slices.ContainsFunc(r.Failure, writes) || slices.ContainsFunc(r.Compare, isTooLong) {
		return false
	}
	keys := keysOfBatch(r)
	span := spanAround(keys)
	if span.kind == oneKey || s.cfg.ShardMap.CanScreen(keys) {
		return true
	}
	// Without a screen, the prepares would hold keys to find that a compare fails, or that a shard is unavailable.
	return span.kind == manyKeys && !s.spansShards(span, 1)
}

// keysOfBatch returns the keys that an assumed plan compares or writes.
func keysOfBatch(r *pb.TxnRequest) [][]byte {
	keys := make([][]byte, 0, len(r.Compare)+len(r.Success))
	for _, c := range r.Compare {
		keys = append(keys, c.Key)
	}
	for _, op := range r.Success {
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			keys = append(keys, op.RequestPut.Key)
		case *pb.RequestOp_RequestDeleteRange:
			keys = append(keys, op.RequestDeleteRange.Key)
		}
	}
	return keys
}

// spanAround returns the smallest span with all of some keys. There is at least one.
func spanAround(keys [][]byte) keySpan {
	first, last := slices.MinFunc(keys, bytes.Compare), slices.MaxFunc(keys, bytes.Compare)
	if bytes.Equal(first, last) {
		return keySpan{kind: oneKey, start: first}
	}
	return spanBetween(first, keyAfter(last))
}

// planAssumed plans the success branch, with the compares as guards.
func (t *txn) planAssumed(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	t.guards = make([]client.Compare, 0, len(r.Compare)+1)
	for _, c := range r.Compare {
		t.guard(c.Key, client.If(predicateOf(c)))
	}
	t.ifGuardFails = compareFails // until the plan adds a guard of its own
	t.expectOps(r.Success)
	defer t.view.endPrefetch(ctx)
	response, err := t.planBranch(ctx, r, true)
	if err != nil {
		return nil, err
	}
	t.guardChange(r)
	t.planFailure(r)
	return response, nil
}

// guardChange makes sure that the commit fails unless it changes a key, because in etcd the delete of a missing key
// takes no revision. If no compare requires a deleted key to exist, the plan assumes that the first one does.
func (t *txn) guardChange(r *pb.TxnRequest) {
	if slices.ContainsFunc(t.steps, txnStep.isPut) {
		return
	}
	required := make(map[string]bool, len(r.Compare))
	for _, c := range r.Compare {
		if predicateOf(c).Accepts&shard.Missing == 0 {
			required[string(c.Key)] = true
		}
	}
	var first []byte
	for _, step := range t.steps {
		switch {
		case !step.isWrite():
			continue
		case required[string(step.keys.start)]:
			return
		case first == nil:
			first = step.keys.start
		}
	}
	if first == nil {
		return
	}
	t.guard(first, client.IfPresent())
	if len(r.Compare) == 0 {
		t.ifGuardFails = keyIsMissing
	}
}

// planFailure lets the batch return the guarded keys whose values the failure branch reads. Across shards it does not,
// because each prepare would read them and pass them on, also when all guards hold. A get in a batch cannot omit the
// value, so other keys are read afterwards.
func (t *txn) planFailure(r *pb.TxnRequest) {
	if len(r.Failure) > getsAtOnce {
		return
	}
	var keys [][]byte
	for _, op := range r.Failure {
		get := op.GetRequestRange()
		hasKey := func(x client.Compare) bool { return bytes.Equal(x.Key, get.Key) }
		if len(get.RangeEnd) == 0 && readsValues(get) && slices.ContainsFunc(t.guards, hasKey) {
			keys = append(keys, get.Key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	if keys = slices.CompactFunc(keys, bytes.Equal); len(keys) == 0 {
		return
	}
	if span := spanAround(keysOfBatch(r)); span.kind == manyKeys && t.view.s.cfg.ShardMap.HasSeveral(span.full()) {
		return
	}
	for _, key := range keys {
		t.otherwise = append(t.otherwise, client.GetOp(key))
	}
}

// runAfterFailure goes on with a transaction whose assumed plan has failed at the revision of the view.
func (t *txn) runAfterFailure(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	guards, meaning := t.guards, t.ifGuardFails
	t.discardPlan()
	t.revisions = client.Revisions{Newest: t.view.at}
	switch {
	case meaning == compareFails:
		return t.answerFailure(ctx, r)
	case meaning == keyIsMissing:
		t.view.remember(client.KeyValue{Key: guards[0].Key})
	case t.view.keysOnly: // the compares and the deleted key take one round trip together
		spans := make([]keySpan, len(guards))
		for i := range guards {
			spans[i] = spanOf(guards[i].Key, nil)
		}
		if err := t.view.load(ctx, spans); err != nil {
			return nil, err
		}
	}
	return t.planAndCommit(ctx, r)
}

// answerFailure answers with the failure branch, which writes nothing.
func (t *txn) answerFailure(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	t.view.keysOnly = !needsSingleValue(&pb.TxnRequest{Failure: r.Failure})
	response, err := t.planBranch(ctx, r, false)
	if err != nil {
		return nil, err
	}
	return response, t.answer(ctx, t.view.at)
}

// runAfterRefusal goes on with a transaction whose assumed plan has ended with an error. A batch may be refused for its
// size or for lack of space although a guard fails. That counts only if the transaction takes its success branch.
func (t *txn) runAfterRefusal(ctx context.Context, r *pb.TxnRequest, refusal error) (*pb.TxnResponse, error) {
	switch {
	case len(t.guards) == 0 || errors.Is(refusal, client.ErrUndetermined):
		return nil, refusal
	case shard.RefusedInput(refusal) != shard.NoInput: // the next batch has fewer gets and guards
		return nil, errPlanAgain
	case errors.As(refusal, new(*client.QuotaError)), errors.As(refusal, new(*client.DiskFullError)):
		t.view.close(ctx)
		t.discardPlan()
		t.refusal = refusal
		return t.run(ctx, r)
	}
	return nil, refusal
}

func (t *txn) discardPlan() {
	t.mode = atNewest
	t.steps, t.guards, t.otherwise = nil, nil, nil
}
