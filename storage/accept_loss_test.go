package storage

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// requireCutAfter accepts the loss of a damaged store, which then has the first keys of putKey and no others.
func requireCutAfter(t *testing.T, what string, files storeFiles, keys int) {
	t.Helper()
	requireRefused(t, what, files)
	fs := files.disk(t)
	e := open(t, Config{FS: fs, AcceptLoss: true})
	if !strings.Contains(e.AcceptedDamage(), "damaged-1") {
		t.Errorf("%s: %q", what, e.AcceptedDamage())
	}
	closeEngine(t, e)
	if _, err := Open(Config{Keys: testKeys, Dir: "store", FS: fs}); !errors.Is(err, ErrCondemned) {
		t.Errorf("%s: before the pardon: %v", what, err)
	}
	e = open(t, Config{FS: fs, AcceptLoss: true})
	if err := e.Pardon(); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)

	rows := dump(t, open(t, Config{FS: fs}), shard.UserSpan())
	if len(rows) != keys || keys > 0 && !strings.Contains(rows[keys-1], fmt.Sprintf("k%05d", keys-1)) {
		t.Errorf("%s: want the first %d keys: %.10q", what, keys, rows)
	}
	for name, content := range files {
		if kept, err := fs.UnsafeGetFileDataBuffer("store/damaged-1/" + name); err != nil || !bytes.Equal(withoutPadding(kept), content) {
			t.Errorf("%s: %s is not kept as it was: %v", what, name, err)
		}
	}
}

func TestAcceptLossKeepsTheCommitsBeforeTheDamage(t *testing.T) {
	files, wals := killedWithThreeWALs(t, v3)
	for n := 1; n < 6; n++ {
		name := wals[n/2]
		requireCutAfter(t, fmt.Sprint("a flip in put ", n), files.flipped(name, files.index(t, name, fmt.Appendf(nil, "k%05d", n)), 0), n)
	}
	requireCutAfter(t, "no second WAL", files.with(wals[1], nil), 2)

	// Pebble itself refuses this one.
	files = killedAfterPuts(t, v2, 1, 100, 1000)
	name := files.newest(".log")
	requireCutAfter(t, "an early flip", files.flipped(name, files.index(t, name, []byte("k00003")), 0), 3)
}

// The last record of the manifest is that of a flush.
func TestAcceptLossOfTheManifestsEnd(t *testing.T) {
	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs})
	for n := range 3 {
		if putKey(t, e, n, 10); n < 2 {
			mustFlush(t, e)
		}
	}
	files := readStoreFiles(t, killed(fs))
	manifest, wals := files.newest("MANIFEST"), e.fs.Recorder.Current().WALs
	files = files.flipped(manifest, len(files[manifest])-1, 0)
	requireCutAfter(t, "its WAL is still there", files, 3)
	requireCutAfter(t, "its WAL is gone", files.with(disk.WALName(wals[len(wals)-2].File), nil), 1)

	fs = files.flipped(manifest, bodyOffset()+10, 0).disk(t)
	if _, err := Open(Config{Keys: testKeys, Dir: "store", FS: fs, AcceptLoss: true}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "first record") {
		t.Errorf("damage in the first record: %v", err)
	}
}

func TestAcceptLossLeavesASoundStoreAlone(t *testing.T) {
	fs := killedAfterPuts(t, v3, 1, 3, 10).disk(t)
	e := open(t, Config{FS: fs, AcceptLoss: true})
	if _, err := fs.Stat("store/damaged-1"); err == nil || e.AcceptedDamage() != "" || len(dump(t, e, shard.UserSpan())) != 3 {
		t.Errorf("the store was cut: %q", e.AcceptedDamage())
	}
}

// Work that Pebble begins by itself would meet the corrupt table, and end the process before the pardon.
func TestAcceptLossReadsNoTableByItself(t *testing.T) {
	e := open(t, Config{AcceptLoss: true})
	ownTables := len(readStoreFiles(t, e.cfg.FS).named(".sst")) // with the active version, which Open reads
	const tables = 60                                           // more than level 0 takes before a node's writes stop
	for n := range tables {
		b := e.NewBatch()
		b.PutVersion(userKey("k"), shard.Revision(n+1), VersionHeader{}, nil)
		b.PutVersion(userKey("a"), 1, VersionHeader{}, nil) // so that the tables overlap
		if err := errors.Join(e.Commit(b), e.flush()); err != nil {
			t.Fatal(err)
		}
	}
	if got := e.Stats(); got.Compactions != 0 || got.L0Sublevels != tables {
		t.Fatalf("%d compactions, %d sublevels", got.Compactions, got.L0Sublevels)
	}
	closeEngine(t, e)
	files := readStoreFiles(t, e.cfg.FS)
	for _, table := range files.named(".sst")[ownTables:] {
		files = files.flipped(table, len(files[table])-3, 0)
	}
	files = files.with(condemnedFileName, []byte("a table is corrupt"))
	e = open(t, Config{FS: files.disk(t), AcceptLoss: true})
	putKey(t, e, 1, 10)
	if err := e.Pardon(); err != nil {
		t.Fatal(err)
	}
	closeEngine(t, e)
	if err := checkCondemned(e.cfg.FS, "store"); err != nil {
		t.Error(err)
	}
}

func TestAcceptLossKeepsTheJournalBeforeTheDamage(t *testing.T) {
	s := newWrittenJournalStore(t)
	lost := entries(1, 14, 14, 0)
	lost[0].Data = []byte("a damaged entry")
	commitSync(t, s.e, func(b *Batch) { s.j.Append(b, s.replicas[0].log, lost) })
	putKey(t, s.e, 0, 10)
	files := readStoreFiles(t, killed(s.fs))
	wal := files.newest(".log")
	files = files.flipped(wal, bytes.Index(files[wal], lost[0].Data), 0)
	requireRefused(t, "a flip in the journal", files)
	s.checkOpened(Config{FS: files.disk(t), AcceptLoss: true})
}
