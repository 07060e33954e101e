package shard

import (
	"bytes"
	"reflect"
	"testing"
	"time"
)

var sampleLeaseResult = LeaseResult{
	Leases: []Lease{{ID: 7}, {ID: MaxLeaseID, TTL: LeaseTTLMax, Remaining: time.Second, Ending: true}},
	Keys:   []LeasedKey{{Lease: 7, Key: []byte("\x02a")}},
	Spans:  []Span{UserSpan()},
	Next:   LeasedKey{Lease: 7, Key: []byte("\x02b")},
}

func sampleLeaseCommand(kind Kind) *Command {
	return &Command{Kind: kind, Leases: &LeaseRequest{ID: 1, IDs: []LeaseID{2, MaxLeaseID}, TTL: time.Hour, From: LeasedKey{Lease: 3, Key: []byte("\x02a")}, Start: []byte("\x02b"), Closed: 300}}
}

func TestLeaseEncodings(t *testing.T) {
	for _, kind := range kindsWith(Kind.IsAboutLeases) {
		var got Command
		want := sampleLeaseCommand(kind)
		if err := DecodeCommand(AppendCommand(nil, want), &got); err != nil || got.Check() != nil || !reflect.DeepEqual(&got, want) {
			t.Errorf("kind %d: %+v, %v, %v", kind, got.Leases, err, got.Check())
		}
	}
	if got, err := DecodeLeaseResult(AppendLeaseResult(nil, &sampleLeaseResult)); err != nil || !reflect.DeepEqual(got, sampleLeaseResult) {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzDecodeLeaseResult(f *testing.F) {
	f.Add(AppendLeaseResult(nil, &sampleLeaseResult))
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, b []byte) {
		res, err := DecodeLeaseResult(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeLeaseResult(AppendLeaseResult(nil, &res)); err != nil || !reflect.DeepEqual(res, again) {
			t.Fatalf("%+v became %+v, %v", res, again, err)
		}
	})
}

func FuzzParseLeaseID(f *testing.F) {
	for _, s := range []string{"7a", "0", "-1", "7fffffffffffffff", "8000000000000000"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		id, err := ParseLeaseID(s)
		if again, _ := ParseLeaseID(id.String()); err == nil && (id == 0 || id > MaxLeaseID || again != id) {
			t.Fatalf("%q became %v and %v", s, id, again)
		}
	})
}
