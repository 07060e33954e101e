package revision

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfCutoffs(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_cutoffs", *update)
	s.Bytes("key of the record", CutoffsKey())
	cutoffs := replica.Cutoffs{Requested: 1 << 40, Restored: 300}
	if got, err := DecodeCutoffs(s.Bytes("record", EncodeCutoffs(cutoffs))); got != cutoffs || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Bytes("compaction by the retention", shard.AppendCommand(nil, &shard.Command{Kind: shard.KindCompact, Revision: 300, ByRetention: true}))
	s.Check()
}

func FuzzDecodeCutoffs(f *testing.F) {
	f.Add(EncodeCutoffs(replica.Cutoffs{Requested: 1 << 40, Restored: 300}))
	f.Add(EncodeCutoffs(replica.Cutoffs{Requested: 1, Restored: 2}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := DecodeCutoffs(b); err == nil {
			if again, err := DecodeCutoffs(EncodeCutoffs(c)); again != c || err != nil || c.Restored > c.Requested {
				t.Errorf("%+v becomes %+v, %v", c, again, err)
			}
		}
	})
}

type withoutLeader struct{}

func (withoutLeader) Do(_ shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	done(shard.Result{}, shard.ErrUnavailable)
	return func() {}
}

func TestImportIsPresumedUntilTheCutoffsAreRead(t *testing.T) {
	environment := prod.New()
	e, err := storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: environment, MemoryBytes: 32 << 20, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	defer environment.Close()
	expect := func(name string, atStart, afterFailure shard.Revision) {
		k := NewCutoffKeeper(nil, withoutLeader{})
		k.Presume(e)
		for _, want := range []shard.Revision{atStart, afterFailure} {
			if c, known := k.Known(); known || c.Restored != want {
				t.Errorf("%s: restored at %d, want %d; known: %v", name, c.Restored, want, known)
			}
			k.Read(func(replica.Cutoffs, error) {})
		}
	}
	expect("no replica of the meta shard", shard.MaxRevision, 0)

	meta, record := e.NewBatch(), e.NewBatch()
	meta.PutInitialReplica(1, &storage.ReplicaState{Descriptor: shard.Descriptor{ID: shard.MetaID, Epoch: shard.Epoch{Version: 1, ConfVersion: 1},
		Span: shard.SystemSpan(), Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}})
	err = e.Commit(meta)
	expect("no record", 0, 0)
	record.PutUnversioned(CutoffsKey(), EncodeCutoffs(replica.Cutoffs{Requested: 400, Restored: 300}))
	if err := errors.Join(err, e.Commit(record)); err != nil {
		t.Fatal(err)
	}
	expect("imported", 300, 300)
}

// recordKV is a meta shard with a compacted revision, and at first without the record of cutoffs.
type recordKV struct {
	compacted shard.Revision
	record    []byte
}

func (kv *recordKV) Do(c shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	switch c.Kind {
	case shard.KindGet:
		done(shard.Result{Found: kv.record != nil, Value: kv.record}, nil)
	case shard.KindCompareAndPut:
		kv.record = c.Value
		done(shard.Result{Found: true}, nil)
	default:
		done(shard.Revisions{Newest: 1000, Compacted: kv.compacted}.Result(0), nil)
	}
	return func() {}
}

// Serve accepts every compaction.
func (kv *recordKV) Serve(c shard.Command, done func(shard.Revisions, error)) {
	kv.compacted = max(kv.compacted, c.Revision)
	done(shard.Revisions{Newest: 1000, Compacted: kv.compacted}, nil)
}

// A store of an early release has no record, and does not say who has compacted it.
func TestMissingRecordIsCreatedByTheNextCompaction(t *testing.T) {
	const deferred = shard.MaxRevision
	for name, c := range map[string]struct {
		compacted, compacts shard.Revision
		byRetention         bool
		want                shard.Revision
	}{
		"a new cluster":              {0, 0, true, 0},
		"the retention is behind":    {300, 300, true, deferred},
		"the retention passes":       {300, 301, true, 300},
		"a client asks":              {300, 400, false, 400},
		"a client asks for the same": {300, 300, false, 300},
	} {
		kv := &recordKV{compacted: c.compacted}
		k, other := NewCutoffKeeper(kv, kv), NewCutoffKeeper(kv, kv)
		k.Poll(func(replica.Cutoffs, error) {})
		other.Poll(func(replica.Cutoffs, error) {})
		compaction := shard.Command{Kind: shard.KindCompact, Revision: c.compacts, ByRetention: c.byRetention}
		k.Serve(compaction, func(shard.Revisions, error) {})
		other.Poll(func(replica.Cutoffs, error) {})
		for _, keeper := range []*CutoffKeeper{k, other} {
			if got, known := keeper.Known(); !known || got != (replica.Cutoffs{Requested: c.want}) {
				t.Errorf("%s: %+v, known: %v", name, got, known)
			}
		}
		if (kv.record == nil) != (c.want == deferred) {
			t.Errorf("%s: the record is %x", name, kv.record)
		}
		k.Read(func(got replica.Cutoffs, err error) {
			if got.Requested != min(c.want, kv.compacted) || err != nil {
				t.Errorf("%s: read %+v, %v", name, got, err)
			}
		})
	}
}
