package shard

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func TestAppendsThatNoClientBuildsAreRefused(t *testing.T) {
	for name, change := range map[string]func(*BatchOp){
		"another position": func(o *BatchOp) { o.Position = 1 },
		"no prefix":        func(o *BatchOp) { o.PrefixBytes = 0 },
		"a shorter prefix": func(o *BatchOp) { o.PrefixBytes-- },
		"a cut range":      func(o *BatchOp) { o.End = StampsAbove(o.Prefix(), 9).Start },
		"another end":      func(o *BatchOp) { o.End = []byte("\x02p/:") },
		"no revision":      func(o *BatchOp) { o.Key[len(o.Key)-1] = 'x' },
		"revision 0":       func(o *BatchOp) { o.Key[len(o.Key)-1] = '0' },
		"a system key":     func(o *BatchOp) { o.Key[0], o.End[0] = SystemKeyspace, SystemKeyspace },
		"a long suffix":    func(o *BatchOp) { o.Suffix = make([]byte, KeyBytesMax-StampBytes-1) },
		"an offset":        func(o *BatchOp) { o.Offset = 1 },
	} {
		c := Command{Kind: KindBatch, Then: []BatchOp{NewAppend([]byte("\x02o/"), nil, 0, 4)}}
		if err := c.Check(); err != nil {
			t.Fatal(err)
		}
		if change(&c.Then[0]); c.Check() == nil {
			t.Errorf("an append with %s passes", name)
		}
	}
}

func TestExactlyOneShareHasTheKeyOfAnAppend(t *testing.T) {
	prefix := []byte("\x02o/")
	rapid.Check(t, func(t *rapid.T) {
		floor := Revision(rapid.Uint64Range(0, uint64(MaxRevision-100)).Draw(t, "floor"))
		revision := floor + Revision(rapid.Uint64Range(1, 20).Draw(t, "later"))
		boundary := StampedKey(prefix, floor+Revision(rapid.Uint64Range(0, 25).Draw(t, "boundary")), 0, nil)
		boundary = boundary[:rapid.IntRange(2, len(boundary)).Draw(t, "length")]
		c, all := Command{Kind: KindBatch, Then: []BatchOp{NewAppend(prefix, nil, 0, floor)}}, UserSpan()
		shares, _ := c.Shares([]Span{{all.Start, boundary}, {boundary, all.End}})
		owners := 0
		for _, share := range shares {
			for _, o := range share.Then {
				key, own := o.StampedKey(revision)
				if stamp, _ := StampOf(key, prefix); stamp != revision || own != share.Span.Contains(key) {
					t.Fatalf("%v has %q: %t", share.Span, key, own)
				}
				if own {
					owners++
				}
			}
		}
		if owners != 1 || c.NewestFloor() != floor {
			t.Fatalf("%d shares write the key, and the floor is %d", owners, c.NewestFloor())
		}
	})
}

func FuzzStampOf(f *testing.F) {
	for _, key := range []string{"", "0000000000000000700-00001/x", "9999999999999999999-00000", "+000000000000000700-00001"} {
		f.Add([]byte(key))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		stamp, ok := StampOf(key, nil)
		if !ok {
			return
		}
		again, _ := parseRevision(key[:revisionDigits])
		if written := StampedKey(nil, stamp, 0, nil); again != stamp || !bytes.HasPrefix(key, written[:revisionDigits+1]) {
			t.Errorf("%q has the stamp of revision %d", key, stamp)
		}
	})
}
