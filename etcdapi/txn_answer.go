package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
)

// answer fills the responses of all steps. The view is the state before the transaction. The responses before the first change
// have the revision of that state. After an error it keeps no row, and may be called again.
func (t *txn) answer(ctx context.Context, revision client.Revision) error {
	t.header.Revision = int64(revision)
	header := t.view.s.header(t.view.at)
	err := t.view.load(ctx, t.keysToAnswer())
	t.expectAnswer()
	overlaid := 0 // steps; most transactions read nothing after a write, and need no overlay
	for i := 0; i < len(t.steps) && err == nil; i++ {
		step := &t.steps[i]
		for ; overlaid < i && step.readsOverlay(); overlaid++ {
			t.view.overlay.add(&t.steps[overlaid], revision)
		}
		if step.isPut() || step.deleted > 0 {
			header = t.header
		}
		switch op := step.request.Request.(type) {
		case *pb.RequestOp_RequestRange:
			err = t.answerRange(ctx, step, header, op.RequestRange)
		case *pb.RequestOp_RequestPut:
			err = t.answerPut(ctx, step)
		case *pb.RequestOp_RequestDeleteRange:
			err = t.answerDelete(ctx, step, header)
		}
	}
	if err != nil {
		t.view.close(ctx)
		t.view.overlay = kvOverlay{}
		for i := range t.steps {
			t.steps[i].response.Response = nil
		}
	}
	return err
}

// keysToAnswer returns what the responses need of the view.
func (t *txn) keysToAnswer() (spans []keySpan) {
	for i := range t.steps {
		step := &t.steps[i]
		if r := step.request.GetRequestRange(); r != nil && r.Revision <= 0 && !r.CountOnly {
			spans = append(spans, step.keys)
		} else if step.wantsPrevious() && (step.isPut() || step.deleted > 0) {
			spans = append(spans, step.keys)
		}
	}
	return spans
}

// expectAnswer announces what the responses read beyond the keys that are loaded.
func (t *txn) expectAnswer() {
	var written keySet // by the first overlaid steps
	overlaid, announced := 0, map[kvRead]bool{}
	for i := range t.steps {
		step := &t.steps[i]
		switch r := step.request.GetRequestRange(); {
		case r.GetRevision() > 0:
			past := t.view.atRevision(r.Revision)
			past.expectRange(r, false)
			t.view.ahead = past.ahead
		case r != nil:
			for ; overlaid < i && step.keys.kind == manyKeys; overlaid++ {
				if earlier := &t.steps[overlaid]; earlier.isWrite() {
					written.add(earlier.keys)
				}
			}
			t.view.expectRange(r, written.overlaps(step.keys))
			if mayCount(r) && written.overlaps(step.keys) {
				t.view.expectOnce(written.within(step.keys), announced)
			}
		case step.wantsPrevious() && (step.isPut() || step.deleted > 0):
			t.view.expect(firstPageRead, kvScan{keys: step.keys})
		}
	}
}

// expectOnce announces the reads of countAdded for those written spans that no earlier range has announced.
func (v *kvView) expectOnce(written []keySpan, announced map[kvRead]bool) {
	for _, span := range written {
		if r := v.readOf(countOnlyRead, kvScan{keys: span}); !announced[r] {
			announced[r] = true
			v.expect(countOnlyRead, kvScan{keys: span})
		}
	}
}

// atRevision returns a view of another revision, which shares only the expected reads.
func (v *kvView) atRevision(revision int64) *kvView {
	return &kvView{s: v.s, at: client.Revision(revision), nearby: true, keysOnly: v.keysOnly, ahead: v.ahead}
}

func (t *txn) answerRange(ctx context.Context, step *txnStep, header *pb.ResponseHeader, r *pb.RangeRequest) error {
	v := &t.view
	if r.Revision > 0 {
		v = v.atRevision(r.Revision)
	}
	response, err := v.readRange(ctx, r)
	if err != nil {
		return err
	}
	response.Header = header
	step.response.Response = &pb.ResponseOp_ResponseRange{ResponseRange: response}
	return nil
}

func (t *txn) answerPut(ctx context.Context, step *txnStep) error {
	response := &pb.PutResponse{Header: t.header}
	step.response.Response = &pb.ResponseOp_ResponsePut{ResponsePut: response}
	if !step.wantsPrevious() {
		return nil
	}
	old, err := t.view.get(ctx, step.put.Key) // no other step writes the key
	if old.Revision == 0 {
		return err
	}
	response.PrevKv = toKeyValue(old)
	return rpc.Reserve(ctx, rowBytes(old))
}

func (t *txn) answerDelete(ctx context.Context, step *txnStep, header *pb.ResponseHeader) error {
	response := &pb.DeleteRangeResponse{Header: header, Deleted: step.deleted}
	step.response.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: response}
	if !step.wantsPrevious() || step.deleted == 0 {
		return nil
	}
	r := &pb.RangeRequest{Key: step.keys.start}
	if step.keys.kind == manyKeys {
		r.RangeEnd = step.request.GetRequestDeleteRange().RangeEnd
	}
	old, err := t.view.readRange(ctx, r)
	if err != nil {
		return err
	}
	response.PrevKvs = old.Kvs
	return nil
}
