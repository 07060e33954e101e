package etcdapi

// A transaction of etcd becomes one batch that has only its writes:
//
//	plan      evaluate all compares at the newest revision G. That gives one flat list of operations.
//	          If the list changes nothing, answer from the state at G: no revision is taken.
//	commit    send the writes, with guards: conditions under which planning gives the same list.
//	          If a guard does not hold, nothing is written: plan again.
//	answer    the writes have revision R. Run the list on the state at R-1, with an overlay of its writes.
//
// Invariant: if all guards hold on a state, planning on that state gives the same writes.
//
// All writes of the cluster are in one order, so the state at R-1 is the one on which the guards held. That is why gets need no
// guards, hold no keys, and are not bound by the limits of a batch.
//
// The reads of a plan run side by side, and so do those of an answer (txn_prefetch.go). A transaction that only
// reads may need no other node (txn_read_only.go).
//
// # Planning on the latest state
//
// A read at G waits for all writes of its shard up to G. But by the invariant it does not matter where a plan comes from. So the first
// plan for single keys reads their latest values and does not ask for G. Only its commit counts. If it would answer or refuse without
// one, it is made again at G. For the same reason, its gets need not confirm their leaders (client.Tentative).
// If the failure branch writes nothing, that plan does not even read the compares (txn_assumed.go).
//
// # Large deletes
//
// A deleted range may have any size: the client library sends a batch that is too large again, in a form that reads no range.
// A rehearsal comes first (txn_rehearse.go).

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// A compare-and-swap that loses its race is answered by its second plan at the latest. It does not wait for a turn.
	attemptsBeforeTurn = 2
	txnAttemptsMax     = 256

	// elementBytes is about the memory that a compare or an operation takes in the plan, the batch and the response.
	elementBytes = 1 << 10
	// unreservedElementsMax spares transactions within etcd's default limit a reservation for that.
	unreservedElementsMax = 3 * 128
)

// errPlanAgain ends an attempt that has written nothing and has no answer.
var errPlanAgain = errors.New("the plan of the transaction is out of date")

// txn is one attempt of a transaction.
type txn struct {
	mode      planMode
	revisions client.Revisions // zero up to onLatest
	view      kvView
	refusal   error // of the writes of an assumed plan; see runAfterRefusal

	steps     []txnStep
	guards    []client.Compare
	otherwise []client.BatchOp   // gets, for the case that a guard fails
	header    *pb.ResponseHeader // of the transaction and its nested ones

	ifGuardFails guardFailure // of an assumed plan
}

type planMode byte

const (
	assumed planMode = iota // like onLatest, and the compares are taken to hold
	onLatest
	atNewest
)

// Txn implements pb.KVServer.
func (s *kvService) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r); err != nil {
		return nil, err
	}
	ctx, check, err := s.beginAttach(ctx, r)
	if err != nil {
		return nil, err
	}
	response, err := s.runTxn(ctx, r)
	if err = check.endTxn(ctx, r, response, err); err == nil {
		return response, nil
	}
	if shard.RefusedInput(err) == shard.InputBatch {
		if wrapped, ok := errors.AsType[*client.OpError](err); ok {
			err = wrapped.Err
		}
		reason := "is too large to be atomic" + becauseOf(ctx, err) + "; divide it"
		err = &client.InvalidError{Field: "transaction", Reason: reason}
	}
	return nil, err
}

// runOp carries out a valid operation as a transaction.
func (s *kvService) runOp(ctx context.Context, op *pb.RequestOp) (*pb.ResponseOp, error) {
	response, err := s.runTxn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{op}})
	if err != nil {
		return nil, err
	}
	return response.Responses[0], nil
}

// runTxn carries out a valid transaction.
func (s *kvService) runTxn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return rpc.CollectAnswer(ctx, func() (*pb.TxnResponse, error) { return s.attemptTxn(ctx, r) })
}

// attemptTxn plans a transaction until a plan holds.
func (s *kvService) attemptTxn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if elements := countElements(r); elements > unreservedElementsMax {
		bytes := min(elements*elementBytes, s.scratchBytesMax())
		if err := rpc.Reserve(ctx, bytes); err != nil {
			return nil, err
		}
		defer rpc.Release(ctx, bytes)
	}
	if get := soleGet(r); get != nil {
		return s.runSoleGet(ctx, get)
	}
	mode, keysOnly := firstPlanMode(r), !needsSingleValue(r)
	if mode == onLatest && s.mayAssume(r) {
		mode = assumed
	}
	for attempt := 1; attempt <= txnAttemptsMax; attempt++ {
		t := txn{mode: mode, view: kvView{s: s, keysOnly: keysOnly}, header: s.header(0)}
		response, err := t.run(ctx, r)
		t.view.close(ctx)
		switch {
		case err == nil:
			return response, nil
		case errors.Is(err, errPlanAgain):
			mode = atNewest
		default:
			return nil, err
		}
		if attempt == attemptsBeforeTurn && len(t.guards) > 0 && !rpc.HoldsSlot(ctx) {
			turn := s.turns.of(t.guards[0].Key)
			if err := awaitTurn(ctx, turn); err != nil {
				return nil, err
			}
			defer func() { <-turn }()
		}
	}
	return nil, client.ErrBusy
}

// countElements returns the number of compares and operations in all branches of r, which may be nil.
func countElements(r *pb.TxnRequest) int {
	elements := len(r.GetCompare())
	for _, list := range [...][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			elements += 1 + countElements(op.GetRequestTxn())
		}
	}
	return elements
}

// scratchBytesMax bounds a reservation for temporary data, so that a small node still has room for the response.
func (s *kvService) scratchBytesMax() int { return s.answerBytesMax / 16 }

func awaitTurn(ctx context.Context, turn chan<- struct{}) error {
	defer rpc.RecordOf(ctx).Waited(calls.Throttle, calls.Now())
	select {
	case turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// firstPlanMode returns onLatest for a transaction that is likely to write, and whose plan reads only single keys.
func firstPlanMode(r *pb.TxnRequest) planMode {
	for _, c := range r.Compare {
		if len(c.RangeEnd) > 0 {
			return atNewest
		}
	}
	mode := atNewest
	for i, list := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range list {
			switch {
			case op.GetRequestTxn() != nil, op.GetRequestRange().GetRevision() > 0, len(op.GetRequestDeleteRange().GetRangeEnd()) > 0:
				return atNewest
			case i == 0 && op.GetRequestRange() == nil:
				mode = onLatest
			}
		}
	}
	return mode
}

func (t *txn) run(ctx context.Context, r *pb.TxnRequest) (_ *pb.TxnResponse, err error) {
	if t.mode > onLatest {
		if t.revisions, err = t.view.s.revisionsForTxn(ctx, r); err != nil {
			return nil, err
		}
		t.view.at = t.revisions.Newest
	}
	return t.planAndCommit(ctx, r)
}

// planAndRehearse plans the transaction, and reports whether it changes a key.
func (t *txn) planAndRehearse(ctx context.Context, r *pb.TxnRequest) (_ *pb.TxnResponse, changes bool, _ error) {
	t.view.tentative = t.mode <= onLatest
	defer func() { t.view.tentative = false }()
	response, err := t.planAll(ctx, r)
	if err == nil {
		changes, err = t.changesKeys(ctx)
	}
	return response, changes, err
}

func (t *txn) planAndCommit(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	response, changes, err := t.planAndRehearse(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case !changes && t.mode <= onLatest:
		return nil, errPlanAgain
	case !changes:
		return response, t.answer(ctx, t.view.at)
	case t.refusal != nil:
		return nil, t.refusal
	}
	revision, err := t.commit(ctx)
	switch {
	case err == errGuardFailed:
		return t.runAfterFailure(ctx, r)
	case err != nil && t.mode == assumed:
		return t.runAfterRefusal(ctx, r, err)
	case err != nil:
		return nil, err
	}
	response, err = rpc.CollectAnswer(ctx, func() (*pb.TxnResponse, error) { return response, t.answer(ctx, revision) })
	if err != nil {
		return nil, afterWrite(err)
	}
	return response, nil
}

// commit writes what was planned, and moves the view to the state before that. It checks the caller again, who decides how long plans take.
func (t *txn) commit(ctx context.Context) (client.Revision, error) {
	if err := authn.FromContext(ctx).Check(ctx); err != nil {
		return 0, err
	}
	batch := t.batch()
	res, err := t.view.s.client.Batch(ctx, batch)
	switch {
	case errors.Is(err, client.ErrCompacted) && !errors.Is(err, client.ErrUndetermined): // the guard of a range
		return 0, errPlanAgain
	case err != nil:
		return 0, err
	case t.mode == assumed && res.FailedAt != 0:
		t.view.close(ctx)
		t.view.at = res.FailedAt
		for i := range res.Results {
			t.view.remember(res.Results[i].KeyValue)
		}
		return 0, errGuardFailed
	case res.Revision == 0: // a guard has failed, or the keys to delete are gone
		return 0, errPlanAgain
	}
	t.view.close(ctx)
	t.view.at = res.Revision - 1
	results := res.Results
	if batch.Then[0].Kind == shard.KindGet {
		t.view.remember(results[0].KeyValue)
		results = results[1:]
	}
	for i := range t.steps {
		step := &t.steps[i]
		if !step.isWrite() {
			continue
		}
		if !step.isPut() && results[0].Revision != 0 {
			step.deleted += int64(max(results[0].Deleted, 1)) // the delete of a single key has no count
		}
		results = results[1:]
	}
	return res.Revision, nil
}

// batch returns a batch with one operation for each step that writes. A get may precede them.
func (t *txn) batch() client.BatchRequest {
	b := client.BatchRequest{Compares: t.guards, Else: t.otherwise, Then: make([]client.BatchOp, 0, len(t.steps))}
	// The usual transaction writes one key. Its old value always fits into the batch's result.
	single := len(t.steps) == 1 && t.steps[0].keys.kind == oneKey
	var soleDeletes map[string]bool
	if !single {
		soleDeletes = t.soleDeletes()
	}
	for i := range t.steps {
		step := &t.steps[i]
		if !step.isWrite() {
			continue
		}
		keys := step.keys
		if single && step.wantsPrevious() {
			b.Then = append(b.Then, client.GetOp(keys.start))
		}
		switch {
		case step.isPut():
			b.Then = append(b.Then, step.put)
		case single && t.mode == assumed: // see guardChange
			b.Then = append(b.Then, client.DeleteOp(keys.start))
		case single:
			b.Compares = append(b.Compares, client.Compare{Key: keys.start, If: client.IfPresent()})
			b.Then = append(b.Then, client.DeleteOp(keys.start))
		case keys.kind == oneKey && soleDeletes[string(keys.start)]:
			b.Then = append(b.Then, client.BatchOp{Kind: shard.KindDeleteIfPresent, Key: keys.start})
		default: // slower than DeleteOp, but it counts, and may overlap others
			b.Then = append(b.Then, client.DeleteRangeOp(keys.bounds()))
		}
	}
	return b
}

// soleDeletes tells for each key that a step deletes by name whether no other step deletes it.
func (t *txn) soleDeletes() map[string]bool {
	var ranges keySet
	for i := range t.steps {
		if step := &t.steps[i]; step.deletesRange() {
			ranges.add(step.keys)
		}
	}
	sole := make(map[string]bool)
	for i := range t.steps {
		if step := &t.steps[i]; step.keys.kind == oneKey && step.request.GetRequestDeleteRange() != nil {
			_, repeated := sole[string(step.keys.start)]
			sole[string(step.keys.start)] = !repeated && !ranges.overlaps(step.keys)
		}
	}
	return sole
}

// afterWrite returns the error of a request that has changed keys and then failed. It must not look like a refusal.
func afterWrite(err error) error {
	if err == admission.ErrAnswerTooLarge { // "request timed out" would invite a retry, which fails in the same way
		return status.Error(codes.Unavailable, "the writes were applied, but the response is too large for the "+
			"node's memory; read the keys in separate requests")
	}
	return fmt.Errorf("%w: %v", client.ErrUndetermined, err)
}

// txnTurns lets the transactions of a node that keep invalidating each other's plans run one at a time, in order of arrival. Each
// channel is a lock for the keys that hash to it.
type txnTurns [256]chan struct{}

func newTxnTurns() (turns txnTurns) {
	for i := range turns {
		turns[i] = make(chan struct{}, 1)
	}
	return turns
}

func (t *txnTurns) of(key []byte) chan struct{} { return t[crc32.ChecksumIEEE(key)%uint32(len(t))] }
