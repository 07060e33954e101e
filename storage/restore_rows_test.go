package storage

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/shard"
)

// rowsToIngest returns rows that are just large enough. Every fourth has lease 9.
func rowsToIngest() (rows shard.RestoreRows) {
	for i := 0; len(rows) < ingestedRowsMin; i++ {
		meta := shard.KeyMeta{CreateRevision: 2, Version: uint64(i + 1)}
		if i%4 == 0 {
			meta.Lease = 9
		}
		rows = rows.Append(fmt.Appendf(nil, "m%03d", i), bytes.Repeat([]byte{byte(i)}, i*1000), shard.Revision(100-i), meta)
	}
	return rows
}

func TestIngestedRowsEqualStagedOnes(t *testing.T) {
	rows, d := rowsToIngest(), &testState(7, shard.UserSpan()).Descriptor
	staged := open(t, Config{})
	commit(t, staged, func(b *Batch) { b.PutRows(rows) })
	noTables := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, incomingDir) {
			return errorfs.ErrInjected
		}
		return nil
	}))
	for name, c := range map[string]struct {
		cfg      Config
		ingested bool
	}{"a table": {Config{}, true}, "no table can be written": {Config{FS: noTables}, false}} {
		e := open(t, c.cfg)
		for range 2 { // a repetition changes nothing
			commit(t, e, func(b *Batch) {
				if b.IngestRows(d, rows); (b.Bytes() < len(rows)/100) != c.ingested {
					t.Errorf("%s: %d bytes are staged", name, b.Bytes())
				}
			})
			if !slices.Equal(dump(t, e, d.Span), dump(t, staged, d.Span)) {
				t.Errorf("%s: other versions", name)
			}
			if got, want := allLeasedKeys(t, e, 9), allLeasedKeys(t, staged, 9); len(want) == 0 || !slices.Equal(got, want) {
				t.Errorf("%s: the lease has the keys %q, want %q", name, got, want)
			}
		}
	}
}

// Rows must not survive a crash without the state that says that their shard is restoring.
func TestIngestedRowsAreDurableOnlyWithEarlierCommits(t *testing.T) {
	fs, state := vfs.NewCrashableMem(), testState(7, shard.UserSpan())
	e := open(t, Config{FS: fs})
	commit(t, e, func(b *Batch) { b.PutReplicaState(7, state) })
	b := e.NewBatch()
	defer b.Close()
	b.IngestRows(&state.Descriptor, rowsToIngest())
	crashed := open(t, Config{FS: fs.CrashClone(vfs.CrashCloneCfg{})})
	if _, found, err := crashed.ReplicaState(7); err != nil || !found || len(dump(t, crashed, shard.UserSpan())) == 0 {
		t.Errorf("the state is found: %v, %v; with %d rows", found, err, len(dump(t, crashed, shard.UserSpan())))
	}
}

func TestTablesOfRestoredRowsAreMerged(t *testing.T) {
	const entries = 2 * smallRunMin
	e, d := open(t, Config{blobAgeMin: time.Millisecond}), &testState(7, shard.UserSpan()).Descriptor
	for entry := range entries {
		var rows shard.RestoreRows
		for i := 0; len(rows) < ingestedRowsMin; i++ {
			key := fmt.Appendf(nil, "%02d/%05d", entry, i)
			rows = rows.Append(key, make([]byte, separatedBytesMin/2), 2, createdAt(2))
		}
		commit(t, e, func(b *Batch) { b.IngestRows(d, rows) })
	}
	tables := func() int64 { return e.db.Metrics().Total().TablesCount }
	before, want := tables(), dump(t, e, d.Span)
	keepUpUntil(t, e, "the pass ends", func(Stats) bool { return e.upkeep.passAt.IsZero() })
	if before < entries || tables() > 3 {
		t.Errorf("%d tables have become %d", before, tables())
	}
	if !slices.Equal(dump(t, e, d.Span), want) {
		t.Error("other versions")
	}
}
