package shard

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// putsAt returns a put for each word, such as "a0": a key of one letter, and an offset.
func putsAt(words string) (puts []BatchOp) {
	for word := range strings.FieldsSeq(words) {
		puts = append(puts, BatchOp{Kind: KindPut, Key: UserKey([]byte(word[:1])), Offset: uint16(word[1] - '0')})
	}
	return puts
}

func TestCheckOfOrderedBatches(t *testing.T) {
	get := BatchOp{Kind: KindGet, Key: []byte("\x02a"), Offset: 1}
	for _, tt := range []struct {
		then, otherwise []BatchOp
		refusal         string
	}{
		{then: putsAt("a0 b0 c1 a2 b2")},
		{then: putsAt("a0 a0 b1"), refusal: "twice"},
		{then: putsAt("a0 b1 b1"), refusal: "twice"},
		{then: putsAt("a1 b2"), refusal: "not consecutive"},
		{then: putsAt("a0 b2"), refusal: "not consecutive"},
		{then: putsAt("a0 b1 c0"), refusal: "not consecutive"},
		{then: append(putsAt("a0"), get), refusal: "not a put or a delete"},
		{then: putsAt("a0 b1"), otherwise: putsAt("a0"), refusal: "Else"},
		{then: putsAt("a0"), otherwise: putsAt("a0 b1"), refusal: "Else"},
	} {
		err := (&Command{Kind: KindBatch, Then: tt.then, Else: tt.otherwise}).Check()
		if (err == nil) != (tt.refusal == "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
			t.Errorf("%v, else %v: %v; want %q", tt.then, tt.otherwise, err, tt.refusal)
		}
	}
}

func TestFormatOfOffsetsAndAddsWithLeases(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_batches", *update)
	key := []byte("\x02key")
	ordered := []BatchOp{{Kind: KindPut, Key: key, Value: []byte("v"), Lease: 7}, {Kind: KindDelete, Key: key, Offset: 300}}
	add := []BatchOp{{Kind: KindAdd, Key: key, Delta: -1, Lease: 300}}
	for _, sample := range []struct {
		name string
		c    Command
	}{
		{"an ordered batch", Command{Kind: KindBatch, Then: ordered}},
		{"its prepare", Command{Kind: KindPrepare, Then: ordered[1:], Transaction: &Transaction{Anchor: key}}},
		{"an add with a lease", Command{Kind: KindBatch, Else: add}},
	} {
		var got Command
		err := DecodeCommand(s.Bytes(sample.name, AppendCommand(nil, &sample.c)), &got)
		if err != nil || !sameCommand(&got, &sample.c) || got.ClusterVersion() != clusterversion.V16 {
			t.Errorf("%s: decoded %+v of version %d, %v", sample.name, got, got.ClusterVersion(), err)
		}
	}
	s.Check()
}
