package machine

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func operation(rev shard.Revision, version uint64, c shard.Command) []byte {
	return shard.AppendCommand(AppendHeader(nil, Header{Revision: rev, EpochVersion: version}), &c)
}

// Operations are stored in logs: these bytes must stay readable.
func TestGoldenOperations(t *testing.T) {
	op := shard.OpID{Session: 0x0102030405060708, Sequence: 9}
	var text strings.Builder
	for _, s := range []struct {
		name string
		h    Header
		c    shard.Command
	}{
		{"put at revision 300 in epoch 2", Header{Revision: 300, EpochVersion: 2}, shard.Command{Kind: shard.KindPut, Op: op, Key: []byte("\x02k"), Value: []byte("v")}},
		{"put of a key that the leader has read, with a dead lease", Header{Revision: 300, EpochVersion: 2, HasPrevious: true, Previous: shard.KeyMeta{CreateRevision: 200, Version: 7}, DeadLeaseInThen: true},
			shard.Command{Kind: shard.KindPut, Op: op, Key: []byte("\x02k"), Lease: 9}},
		{"batch with a dead lease in Else", Header{Revision: 300, EpochVersion: 2, DeadLeaseInElse: true},
			shard.Command{Kind: shard.KindBatch, Op: op, Else: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02k"), Lease: 9}}}},
		{"delete at the last revision", Header{Revision: shard.MaxRevision, EpochVersion: 1 << 40}, shard.Command{Kind: shard.KindDelete, Op: op, Key: []byte("\x02k")}},
		{"increment without a revision", Header{Revision: 0, EpochVersion: 1}, shard.Command{Kind: shard.KindIncrement, Op: op, Delta: 5, Key: []byte("\x01k")}},
		{"later attempt of a batch", Header{Revision: 300, EpochVersion: 2}, shard.Command{Kind: shard.KindBatch, Op: op, Retry: true, StartRevision: 299,
			Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02k")}}, Then: batchOps("k=v -l ?m")}},
		{"delete-range", Header{Revision: 300, EpochVersion: 2}, shard.Command{Kind: shard.KindDeleteRange, Op: op, Limit: 1000, Start: []byte("\x02a"), End: []byte("\x02b")}},
		{"GC threshold 200", Header{Revision: 0, EpochVersion: 2}, shard.Command{Kind: shard.KindSetGCThreshold, Op: op, Revision: 200}},
		{"compute a digest", Header{Revision: 0, EpochVersion: 2}, shard.Command{Kind: shard.KindComputeDigest, Op: op}},
		{"compare digests", Header{Revision: 0, EpochVersion: 2}, shard.Command{Kind: shard.KindCompareDigest, Op: op, DigestIndex: 40, DigestApplied: 41, Value: []byte("digest")}},
	} {
		b := shard.AppendCommand(AppendHeader(nil, s.h), &s.c)
		fmt.Fprintf(&text, "%s\n  %s\n", s.name, hex.EncodeToString(b))
		var h Header
		var c shard.Command
		if err := DecodeOperation(b, &h, &c); err != nil || h != s.h || c.Kind != s.c.Kind || c.Op != op || !bytes.Equal(c.Key, s.c.Key) {
			t.Errorf("%s: %+v, %+v, %v", s.name, h, c, err)
		}
	}
	goldentest.CheckFile(t, "operations", text.String(), *update)
}

func TestHeaderFitsItsBound(t *testing.T) {
	if n := len(AppendHeader(nil, Header{Revision: shard.MaxRevision, EpochVersion: 1<<64 - 1, HasPrevious: true,
		Previous: shard.KeyMeta{CreateRevision: shard.MaxRevision, Version: 1<<64 - 1}})); n > HeaderBytesMax {
		t.Errorf("%d bytes", n)
	}
}

// seeds returns commands of all kinds for versioned keys.
func seeds() []shard.Command {
	return []shard.Command{
		put("k", "v"), remove("k"), retry(put("k", "one"), 4), retry(remove("k"), 4), deleteRange("b", "y", 3), retry(deleteRange("c", "l", 1), 4),
		batch("k=one k@5 -l +k", "k=two -l ?m", "?k l=3"), retry(batch("-k", "k=two", "k=one"), 4), batch("", "?k", ""),
		{Kind: shard.KindSetGCThreshold, Revision: 5},
		{Kind: shard.KindComputeDigest}, {Kind: shard.KindCompareDigest, DigestIndex: 3, DigestApplied: 3, Value: []byte("digest")},
	}
}

// A machine applies any bytes, refuses them, or returns an error that they are malformed. It
// does not panic, and only applied operations change its state.
func FuzzApply(f *testing.F) {
	for _, c := range seeds() {
		f.Add(versioned(6, 1, c))
	}
	f.Add(system(shard.Command{Kind: shard.KindIncrement, Key: []byte("\x01k"), Delta: 1}))
	f.Add(operation(0, 2, assign(1, role.Following, 10, 10)))
	f.Add(operation(0, 2, replay("c@11 -c@12")))
	f.Add(system(writeIf("", "one")))
	f.Add(operation(6, 2, shard.Command{Kind: shard.KindDeleteRange, Start: key("y"), End: key("b")}))
	f.Add(operation(6, 2, shard.Command{Kind: shard.KindDeleteRange, Start: key("c"), End: key("d")}))
	f.Add(operation(6, 2, shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindPut}}}))
	f.Fuzz(func(t *testing.T, op []byte) {
		for _, state := range []*storage.ReplicaState{userState(), systemState()} {
			b := newFixture(t, state)
			if state.Descriptor.ID != shard.MetaID {
				b.must(versioned(5, 1, put("k", "one")))
			}
			before := *b.m.State()
			res, err := b.apply(op)
			switch {
			case err != nil && !errors.Is(err, shard.ErrMalformed):
				t.Fatal(err)
			case err != nil || res.Err != nil:
				if s := *b.m.State(); s.LastRevision != before.LastRevision || s.GCThreshold != before.GCThreshold || s.Versions != before.Versions || s.Bytes != before.Bytes {
					t.Fatalf("%+v became %+v", before, s)
				}
			}
			b.end()
			b.close()
		}
	})
}

func FuzzDecodeOperation(f *testing.F) {
	b := operation(300, 2, shard.Command{Kind: shard.KindPut, Op: shard.OpID{Session: 1, Sequence: 2}, Key: []byte("\x02k"), Value: []byte("v")})
	f.Add(b)
	f.Add(b[:3])
	for _, c := range seeds() {
		f.Add(operation(300, 2, c))
	}
	f.Add([]byte{})
	f.Add(bytes.Repeat([]byte{0xff}, 30))
	f.Add([]byte{operationFormat, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		var h Header
		var c shard.Command
		if err := DecodeOperation(b, &h, &c); err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		var h2 Header
		var c2 shard.Command
		err := DecodeOperation(shard.AppendCommand(AppendHeader(nil, h), &c), &h2, &c2)
		if err != nil || h2 != h || !reflect.DeepEqual(c2, c) {
			t.Fatalf("%+v %+v became %+v %+v, %v", h, c, h2, c2, err)
		}
	})
}
