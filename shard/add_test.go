package shard

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// Replicas apply this rule, so no row may change.
func TestAddToCounter(t *testing.T) {
	const largest, smallest = "9223372036854775807", "-9223372036854775808"
	for _, tt := range []struct {
		value string
		delta int64
		want  string // the sum, "overflow", or empty if the value is no counter
	}{
		{"5", 1, "6"}, {"5", 0, "5"}, {"5", -7, "-2"}, {"-0", 0, "0"},
		{"+5", 1, "6"}, {"007", 1, "8"}, {"010", 1, "11"}, {"5\n", 1, "6"}, {" \t5\r\n", 1, "6"},
		{strings.Repeat("0", 31) + "5", 1, "6"}, {strings.Repeat("0", 32) + "5", 1, ""},
		{"", 1, ""}, {"\n", 1, ""}, {"-", 1, ""}, {"5.0", 1, ""}, {"1e3", 1, ""}, {"0x10", 1, ""}, {"1_000", 1, ""},
		{"5 5", 1, ""}, {"- 5", 1, ""}, {`"5"`, 1, ""}, {"5\x00", 1, ""}, {"\u00a05", 1, ""}, {"five", 0, ""},
		{"9223372036854775808", -1, ""},
		{"9223372036854775806", 1, largest}, {largest, 0, largest}, {largest, 1, "overflow"},
		{"-9223372036854775807", -1, smallest}, {smallest, 0, smallest}, {smallest, -1, "overflow"},
		{largest, math.MinInt64, "-1"}, {"0", math.MinInt64, smallest}, {"-1", math.MinInt64, "overflow"},
		{largest, math.MaxInt64, "overflow"}, {smallest, math.MinInt64, "overflow"},
	} {
		sum, err := AddToCounter([]byte("k"), []byte(tt.value), true, tt.delta)
		got := string(FormatCounter(sum))
		if e, ok := errors.AsType[*CounterError](err); ok && e.Overflow {
			got = "overflow"
		} else if ok {
			got = ""
		}
		if got != tt.want || (err != nil && !strings.Contains(err.Error(), `"k"`)) {
			t.Errorf("%q plus %d: %d, %v; want %q", tt.value, tt.delta, sum, err, tt.want)
		}
	}
	if sum, err := AddToCounter(nil, nil, false, math.MinInt64); sum != math.MinInt64 || err != nil {
		t.Errorf("a missing key: %d, %v", sum, err)
	}
}

var decisionWithFailedAdd = Decision{Attempt: AttemptID{1, 2, 3}, Revision: 300, Held: true, AddFailed: true,
	Parts: [][]byte{[]byte("\x02z")}}

// addCommands returns a command of each kind that only adds need cluster version 15 for.
func addCommands() []Command {
	key := []byte("\x02key")
	adds := []BatchOp{{Kind: KindAdd, Key: key, Delta: 300}, {Kind: KindAdd, Key: []byte("\x02z"), Delta: -1}}
	return []Command{
		{Kind: KindBatch, Then: adds},
		{Kind: KindEvaluate, Else: adds, Revision: 300},
		{Kind: KindPrepare, Then: adds, Transaction: &Transaction{Anchor: key}},
		{Kind: KindDecide, Then: []BatchOp{{Kind: KindDelete, Key: key}},
			Transaction: &Transaction{AddFails: AddFails{Else: true}}},
		*decisionWithFailedAdd.Resolve(key),
	}
}

func TestFormatOfAdds(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_adds", *update)
	for _, c := range addCommands() {
		var got Command
		err := DecodeCommand(s.Bytes(c.Kind.Name(), AppendCommand(nil, &c)), &got)
		if err != nil || !sameCommand(&got, &c) || got.ClusterVersion() != clusterversion.V15 {
			t.Errorf("%s: decoded %+v of version %d, %v", c.Kind.Name(), got, got.ClusterVersion(), err)
		}
	}
	d, err := DecodeDecision(s.Bytes("decision", AppendDecision(nil, &decisionWithFailedAdd)))
	if err != nil || !reflect.DeepEqual(*d, decisionWithFailedAdd) {
		t.Fatalf("decoded %+v, %v", d, err)
	}
	fenced := d.FenceResult()
	s.Bytes("result of a fence", appendResult(nil, &fenced))
	if d.Parts = nil; !reflect.DeepEqual(FencedDecision(d.Attempt, &fenced), d) {
		t.Errorf("a fence returns %+v for %+v", fenced, d)
	}
	failure := Result{Found: true, Results: []Result{{Revision: 5}, {AddFailed: true, Value: []byte("-5")}, {AddFailed: true}}}
	KeepOnlyFailedAdd(failure.Results)
	r := newReader(s.Bytes("result with an add that has failed", appendResult(nil, &failure)))
	if got := r.result(resultKnown); r.Done() != nil || !reflect.DeepEqual(got, failure) {
		t.Errorf("%+v is decoded as %+v: %v", failure, got, r.Done())
	}
	s.Check()
}

func TestBadAddsAreRefused(t *testing.T) {
	add := BatchOp{Kind: KindAdd, Key: []byte("\x02k"), Delta: 1}
	for name, ops := range map[string][]BatchOp{
		"twice":              {add, add},
		"after a put":        {{Kind: KindPut, Key: add.Key}, add},
		"in a deleted range": {add, {Kind: KindDeleteAll, Key: []byte("\x02a"), End: []byte("\x02z")}},
		"with a bad lease":   {{Kind: KindAdd, Key: add.Key, Lease: MaxLeaseID + 1}},
		"to a system key":    {{Kind: KindAdd, Key: []byte("\x01k")}},
	} {
		if c := (Command{Kind: KindBatch, Then: ops}); RefusedInput(c.Check()) == NoInput {
			t.Errorf("an add %s: %v", name, c.Check())
		}
	}
}

// The share that has the anchor must have the same one, because the decision is routed and marked by it.
func TestAddIsTheAnchor(t *testing.T) {
	op := func(kind Kind, key string) BatchOp { return BatchOp{Kind: kind, Key: UserKey([]byte(key))} }
	for want, c := range map[string]Command{
		"m": {Then: []BatchOp{op(KindPut, "a"), op(KindPut, "n"), op(KindAdd, "m"), op(KindAdd, "b"), op(KindAdd, "l")}},
		"n": {Then: []BatchOp{op(KindGet, "a"), op(KindPut, "n")}, Else: []BatchOp{op(KindAdd, "m")}},
		"o": {Then: []BatchOp{op(KindGet, "n")}, Else: []BatchOp{op(KindDelete, "m"), op(KindAdd, "o")}},
	} {
		c.Kind = KindBatch
		share := c.Share(Span{Start: UserKey([]byte("k")), End: UserSpan().End})
		decision := Command{Kind: KindDecide, Then: share.Then, Else: share.Else}
		if whole, own := FormatKey(c.RoutingKey()), FormatKey(decision.RoutingKey()); whole != want || own != want {
			t.Errorf("the anchor is %q, and %q in its share; want %q", whole, own, want)
		}
	}
}
