package storage

import (
	"bytes"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var deposit = VersionHeader{Tombstone: true, Marker: true, Deposit: true}

func TestFormatOfDeposits(t *testing.T) {
	record := make([]byte, versionHeaderLen(deposit))
	putVersionHeader(record, deposit)
	s := goldentest.NewSamples(t, "v16_deposit", *update)
	h, content, err := decodeVersion(s.Bytes("version", append(record, "rows"...)))
	if err != nil || h != deposit || string(content) != "rows" {
		t.Errorf("decoded %+v and %q, %v", h, content, err)
	}
	s.Check()
}

// A long record in a blob file is otherwise taken for a value.
func TestDepositIsNoValueAndLeavesNothing(t *testing.T) {
	e := open(t, Config{InitialVersion: clusterversion.V16})
	key, content := userKey("k"), bytes.Repeat([]byte("rows"), copiedRecordBytesMin)
	digest := func() []byte {
		sum, _ := digestOf(t, e, DigestOptions{Span: shard.UserSpan(), UpTo: 9}, 1<<20)
		return sum
	}
	empty := digest()
	commit(t, e, func(b *Batch) { b.PutVersion(key, 5, deposit, content) })
	mustFlush(t, e)
	v := e.NewView()
	defer v.Close()
	if h, got, _, _, err := v.VersionAt(key, 5); err != nil || h != deposit || !bytes.Equal(got, content) {
		t.Errorf("read %+v with %d bytes, %v", h, len(got), err)
	}
	if keys, _, err := v.Count(shard.UserSpan(), 9); err != nil || keys != 0 {
		t.Errorf("counted %d keys, %v", keys, err)
	}
	if !bytes.Equal(digest(), empty) || countHeaderCopies(t, e) != 0 {
		t.Error("the deposit counts in the digest, or has a header copy")
	}
	for threshold, want := range map[shard.Revision]int{4: 0, 5: 1} {
		g, err := v.Garbage(GarbageOptions{Span: shard.UserSpan(), GCThreshold: threshold, VisitsMax: 9, DeletesMax: 9})
		if err != nil || g.Deletes() != want || g.Keys != 0 {
			t.Errorf("at threshold %d: %+v, %v", threshold, g, err)
		}
	}
}
