package shard

import (
	"fmt"
	"testing"
)

func TestKeyFilterRulesOutOnlyOtherKeys(t *testing.T) {
	key := func(i int) []byte { return UserKey(fmt.Appendf(nil, "account/%03d", i)) }
	part := NewPart(&Command{Kind: KindPrepare, Transaction: &Transaction{},
		Compares: []Compare{{Kind: CompareAbsent, Key: key(7)}}, Else: []BatchOp{{Kind: KindPut, Key: key(8)}}}, 1, true)
	wide := NewPart(&Command{Kind: KindPrepare, Transaction: &Transaction{},
		Then: []BatchOp{{Kind: KindDeleteRange, Key: key(0), End: key(999)}}}, 1, true)
	passed := 0
	for i := range 999 {
		put := Command{Kind: KindPut, Key: key(i)}
		filter := put.KeyFilter()
		if (part.Blocks(&put) && !part.MayBlock(&filter)) || !wide.MayBlock(&filter) {
			t.Errorf("key %d is ruled out", i)
		}
		if part.MayBlock(&filter) {
			passed++
		}
	}
	filter := (&Command{Kind: KindScan, Start: key(1), End: key(20)}).KeyFilter()
	if passed > 20 || !part.MayBlock(&filter) {
		t.Errorf("%d keys pass the filter of two, and a range: %t", passed, part.MayBlock(&filter))
	}
}
