package shard

import (
	"math"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestWhatMayShareCounters(t *testing.T) {
	add := func(delta int64) BatchOp { return BatchOp{Kind: KindAdd, Key: []byte("\x02a"), Delta: delta} }
	for i, x := range []struct {
		share Share
		want  bool
	}{
		{Share{Then: []BatchOp{add(sharedDeltaMax), add(-sharedDeltaMax)}}, true},
		{Share{Then: []BatchOp{add(sharedDeltaMax + 1)}}, false},
		{Share{Then: []BatchOp{add(math.MinInt64)}}, false},
		{Share{Then: []BatchOp{add(1), {Kind: KindGet}}}, false},
		{Share{Then: []BatchOp{add(1)}, Else: []BatchOp{add(1)}}, false},
		{Share{Then: []BatchOp{add(1)}, Compares: []Compare{{}}}, false},
	} {
		if got := x.share.MayShareCounters(); got != x.want {
			t.Errorf("%d: %v", i, got)
		}
	}
}

func TestFormatOfValidationsAndSharedCounters(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_transactions", *update)
	key := []byte("\x02key")
	add, attempt := []BatchOp{{Kind: KindAdd, Key: key, Delta: 1}}, AttemptID{Counter: 9, Node: 2, Incarnation: 3}
	earlier := &Decision{Attempt: AttemptID{Counter: 8, Node: 2, Incarnation: 3}, Revision: 6, Held: true,
		Parts: [][]byte{key}, SharesCounters: true}
	d := &Decision{Attempt: attempt, Revision: 7, Held: true, Parts: [][]byte{key}, SharesCounters: true}
	for _, sample := range []struct {
		name string
		c    *Command
	}{
		{"a validation", &Command{Kind: KindEvaluate, Validation: true, Revision: 6, Then: []BatchOp{{Kind: KindGet, Key: key}}}},
		{"a prepare that shares a counter", &Command{Kind: KindPrepare, Then: add,
			Transaction: &Transaction{Attempt: attempt, Age: attempt, Anchor: key, SharesCounters: true}}},
		{"its decision", &Command{Kind: KindDecide, Then: add,
			Transaction: &Transaction{Attempt: attempt, Age: attempt, Held: true, Parts: d.Parts, SharesCounters: true}}},
		{"its resolve", d.ResolveAmong(key, []*Decision{earlier, d})},
	} {
		var got Command
		err := DecodeCommand(s.Bytes(sample.name, AppendCommand(nil, sample.c)), &got)
		if err != nil || got.Validation != sample.c.Validation || !reflect.DeepEqual(got.Transaction, sample.c.Transaction) {
			t.Errorf("%s: %+v, %v", sample.name, got, err)
		}
		if got.Transaction != nil && got.ClusterVersion() != clusterversion.V16 {
			t.Errorf("%s belongs to version %d", sample.name, got.ClusterVersion())
		}
	}
	if got, err := DecodeDecision(s.Bytes("the stored decision", AppendDecision(nil, d))); err != nil || !reflect.DeepEqual(got, d) {
		t.Errorf("%+v, %v", got, err)
	}
	s.Check()
}
