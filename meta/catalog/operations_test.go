package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func (h *fixture) begin(op Operation) (got Operation, err error) {
	h.t.Helper()
	return await(h, func(done func(Operation, error)) { h.BeginOperation(op, done) })
}

func (h *fixture) mayBegin(id shard.ID) (err error) {
	h.t.Helper()
	h.wait(func(done func()) { h.CheckBeginOperation(id, func(e error) { err = e; done() }) })
	return err
}

func (h *fixture) end(id shard.ID, op uint64, state OperationState, reason string) (got Operation, err error) {
	h.t.Helper()
	return await(h, func(done func(Operation, error)) { h.EndOperation(id, op, state, reason, 1_700_000_001, done) })
}

func TestOneOperationPerShardAtATime(t *testing.T) {
	h := newFixture(t)
	first, err := h.begin(Operation{Shard: 7, Source: 1, Target: 2, Began: 1_700_000_000})
	if err != nil || first.ID != 1 || first.State != OperationRunning {
		t.Fatalf("%+v, %v", first, err)
	}
	var invalid *shard.InvalidError
	_, err = h.begin(Operation{Shard: 7, Target: 3})
	if !errors.As(err, &invalid) || !strings.Contains(err.Error(), "operation 1") {
		t.Fatalf("a second operation: %v", err)
	}
	if may := h.mayBegin(7); may == nil || may.Error() != err.Error() {
		t.Fatalf("beginning it returns %v, checking %v", err, may)
	}
	if may := h.mayBegin(8); may != nil || len(mustList(h, h.ListOperations)) != 1 {
		t.Fatalf("on another shard: %v, %+v", may, mustList(h, h.ListOperations))
	}
	other, err := h.begin(Operation{Shard: 8, Target: 3})
	if err != nil || other.ID <= first.ID {
		t.Fatalf("on another shard: %+v, %v", other, err)
	}
	if got, err := h.end(7, 99, OperationDone, ""); err != nil || got.State != OperationRunning {
		t.Fatalf("ending another operation: %+v, %v", got, err)
	}
	if got, err := h.end(7, first.ID, OperationFailed, "why"); err != nil || got.State != OperationFailed || got.Reason != "why" || got.Began != first.Began || got.Ended != first.Began+1 {
		t.Fatalf("%+v, %v", got, err)
	}
	if got, err := h.end(7, first.ID, OperationCancelled, ""); err != nil || got.State != OperationFailed {
		t.Fatalf("an operation that had ended changed: %+v, %v", got, err)
	}
	again, err := h.begin(Operation{Shard: 7, Source: 2, Target: 1})
	if err != nil || again.ID <= other.ID {
		t.Fatalf("%+v, %v", again, err)
	}
	if got := mustList(h, h.ListOperations); len(got) != 2 || !same(got[0], again) || !same(got[1], other) {
		t.Fatalf("%+v", got)
	}
	if got, err := h.end(9, 1, OperationDone, ""); err != nil || got.ID != 0 {
		t.Fatalf("a shard without operations: %+v, %v", got, err)
	}
}

func TestOnlyEndedOperationsAreForgotten(t *testing.T) {
	h := newFixture(t)
	forget := func(op Operation) (err error) {
		h.wait(func(done func()) { h.ForgetOperation(op, func(e error) { err = e; done() }) })
		return err
	}
	op, err := h.begin(Operation{Shard: 7, Target: 2})
	if err != nil || forget(op) == nil {
		t.Fatalf("a running operation was forgotten, %v", err)
	}
	ended, err := h.end(7, op.ID, OperationDone, "")
	if err != nil {
		t.Fatal(err)
	}
	next, err := h.begin(Operation{Shard: 7, Target: 3})
	if err != nil || forget(ended) != nil {
		t.Fatal(err)
	}
	if got := mustList(h, h.ListOperations); len(got) != 1 || !same(got[0], next) {
		t.Fatalf("the next one was forgotten: %+v", got)
	}
	if ended, err = h.end(7, next.ID, OperationFailed, "why"); err != nil || forget(ended) != nil {
		t.Fatal(err)
	}
	if got := mustList(h, h.ListOperations); len(got) != 0 {
		t.Fatalf("%+v", got)
	}
}

// One call begins one operation, even if its answer is lost and the operation has ended by the
// next attempt.
func TestALostAnswerDoesNotBeginAnOperationTwice(t *testing.T) {
	h := newFixture(t)
	lose := true
	h.kv.Fault = func(cmd *shard.Command) (error, bool) {
		if cmd.Kind == shard.KindCompareAndPut && lose {
			lose = false
			return shard.ErrUndetermined, true
		}
		return nil, true
	}
	ended := false
	h.kv.BeforeApply = func(cmd *shard.Command) {
		if lose || ended || cmd.Kind != shard.KindGet {
			return
		}
		ended = true
		op, err := decodeOperation(h.kv.Get(operationKey(7)))
		if err != nil {
			t.Fatal(err)
		}
		op.State = OperationDone
		h.kv.Put(operationKey(7), op.encode())
	}
	got, err := h.begin(Operation{Shard: 7, Target: 2})
	if err != nil || !ended || got.ID != 1 || got.State != OperationDone {
		t.Fatalf("%+v, %v", got, err)
	}
}

func TestNodeStates(t *testing.T) {
	h := newFixture(t)
	set := func(id shard.NodeID, to shard.NodeState) (n router.NodeRecord, err error) {
		return await(h, func(done func(router.NodeRecord, error)) { h.SetNodeState(id, to, 5, done) })
	}
	check := func(id shard.NodeID, to shard.NodeState) (n router.NodeRecord, err error) {
		return await(h, func(done func(router.NodeRecord, error)) { h.CheckSetNodeState(id, to, done) })
	}
	var invalid *shard.InvalidError
	if _, err := set(2, shard.Draining); !errors.As(err, &invalid) {
		t.Fatalf("an unknown node: %v", err)
	}
	if _, err := check(2, shard.Draining); !errors.As(err, &invalid) {
		t.Fatalf("checked for an unknown node: %v", err)
	}
	node := router.NodeRecord{ID: 2, Address: "b:1", Incarnation: 3, StartNonce: 7, Version: "v"}
	if err := h.register(node); err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct {
		to, is shard.NodeState
		refuse bool
	}{
		{shard.Removed, shard.Serving, true},
		{shard.Draining, shard.Draining, false},
		{shard.Draining, shard.Draining, false},
		{shard.Serving, shard.Serving, false},
		{shard.Decommissioning, shard.Decommissioning, false},
		{shard.Draining, shard.Decommissioning, true},
		{shard.Serving, shard.Serving, false},
		{shard.Decommissioning, shard.Decommissioning, false},
		{shard.Removed, shard.Removed, false},
		{shard.Serving, shard.Removed, true},
		{shard.Removed, shard.Removed, false},
	} {
		before, _ := router.DecodeNodeRecord(h.kv.Get(router.NodeKey(2)))
		may, mayErr := check(2, c.to)
		if unchanged, _ := router.DecodeNodeRecord(h.kv.Get(router.NodeKey(2))); unchanged != before || may != before {
			t.Fatalf("step %d: checking changed %+v to %+v and returned %+v", i, before, unchanged, may)
		}
		n, err := set(2, c.to)
		if (err == nil) != (mayErr == nil) || err != nil && err.Error() != mayErr.Error() {
			t.Errorf("step %d: setting returns %v, checking %v", i, err, mayErr)
		}
		after, _ := router.DecodeNodeRecord(h.kv.Get(router.NodeKey(2)))
		if errors.As(err, &invalid) != c.refuse || err != nil && !c.refuse || after.State != c.is {
			t.Fatalf("step %d: %+v, %v", i, after, err)
		}
		if err == nil && n != after {
			t.Errorf("step %d: %+v is returned, %+v recorded", i, n, after)
		}
		switch {
		case after.State == before.State && after != before:
			t.Errorf("step %d: %+v became %+v", i, before, after)
		case before.State == shard.Draining && after.State == shard.Serving && (after.Operation != 0 || after.Since != 0):
			t.Errorf("step %d: %+v", i, after)
		case before.State == shard.Decommissioning && after.State == shard.Serving && (after.Operation != before.Operation || after.Since != before.Since):
			t.Errorf("step %d: the cancelled operation of %+v is not in %+v", i, before, after)
		case after.State != shard.Serving && after.State != before.State && after.State != shard.Removed && after.Operation <= before.Operation:
			t.Errorf("step %d: %+v has no newer operation than %+v", i, after, before)
		case (after.Ended != 0) != (after.Operation != 0 && (after.State == shard.Serving || after.State == shard.Removed)):
			t.Errorf("step %d: the end of the operation of %+v is missing, or is recorded without one", i, after)
		case after.State == shard.Removed && after.Operation == 0:
			t.Errorf("step %d: %+v", i, after)
		}
		if after.Address != node.Address || after.Incarnation != 3 || after.StartNonce != 7 {
			t.Errorf("step %d: %+v", i, after)
		}
	}
}

// A start ends draining. Other states stay.
func TestAStartEndsDraining(t *testing.T) {
	for was, want := range map[shard.NodeState]shard.NodeState{shard.Serving: shard.Serving, shard.Draining: shard.Serving, shard.Decommissioning: shard.Decommissioning, shard.Removed: shard.Removed} {
		h := newFixture(t)
		old := router.NodeRecord{ID: 2, Incarnation: 3, StartNonce: 7, State: was, Operation: 9, Since: 10, Ended: 11}
		h.kv.Put(router.NodeKey(2), router.AppendNodeRecord(nil, &old))
		err := h.register(router.NodeRecord{ID: 2, Incarnation: 4, StartNonce: 8})
		got, decodeErr := router.DecodeNodeRecord(h.kv.Get(router.NodeKey(2)))
		if errors.Is(err, ErrRemoved) != (was == shard.Removed) || err != nil && was != shard.Removed || decodeErr != nil || got.State != want {
			t.Errorf("%v: %+v, %v", was, got, err)
		}
		if (was == shard.Decommissioning || was == shard.Serving) && (got.Operation != 9 || got.Since != 10 || got.Ended != 11) {
			t.Errorf("%+v", got)
		}
		if was == shard.Draining && got.Operation != 0 {
			t.Errorf("%+v", got)
		}
	}
}

func same(a, b Operation) bool { return reflect.DeepEqual(a, b) }

func sampleOperations() []Operation {
	return []Operation{
		{ID: 1, Shard: 2, Target: 3, State: OperationRunning},
		{ID: 300, Shard: 400, Source: 1, Target: 200, State: OperationFailed, Reason: "node 200 is dead", Began: 1_700_000_000},
		{ID: 301, Shard: 401, Source: 1, State: OperationDone, Began: 1_700_000_000, Ended: 1_700_000_009},
		{ID: 302, Shard: 402, Nodes: []shard.NodeID{4, 1, 300}, State: OperationRunning, Began: 1_700_000_000},
		{ID: 303, Shard: 403, Nodes: []shard.NodeID{5}, State: OperationFailed, Reason: "node 5 is dead", Began: 1_700_000_000, Ended: 1_700_000_009},
	}
}

// TestOperationBytes pins the bytes of records, which stay on disk.
func TestOperationBytes(t *testing.T) {
	var b bytes.Buffer
	for _, op := range sampleOperations() {
		fmt.Fprintf(&b, "%x\n  %x\n", operationKey(op.Shard), op.encode())
	}
	goldentest.CheckFile(t, "operations", b.String(), *update)
}

func FuzzDecodeOperation(f *testing.F) {
	for _, op := range sampleOperations() {
		f.Add(op.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		op, err := decodeOperation(b)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if again, err := decodeOperation(op.encode()); err != nil || !same(again, op) {
			t.Fatalf("%+v became %+v, %v", op, again, err)
		}
	})
}

func TestALongReasonIsCutBetweenCharacters(t *testing.T) {
	op := Operation{ID: 1, Shard: 1, State: OperationFailed, Reason: strings.Repeat("x", operationReasonMax-1) + "é"}
	got, err := decodeOperation(op.encode())
	if err != nil || got.Reason != op.Reason[:operationReasonMax-1] {
		t.Fatalf("%d bytes, %v", len(got.Reason), err)
	}
}
