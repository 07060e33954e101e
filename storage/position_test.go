package storage

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
)

func TestPositionRisesWithEverySyncAndSurvivesACrash(t *testing.T) {
	source := open(t, Config{})
	commit(t, source, func(b *Batch) {
		b.PutReplicaState(7, testState(7, userSpan("m", "")))
		b.PutVersion(userKey("x"), 1, VersionHeader{}, []byte("value"))
	})
	chunks := export(t, source, 7)

	fs := vfs.NewCrashableMem()
	e := open(t, Config{FS: fs, MemoryBytes: memoryBytesMin})
	put := func(key string, size int) func(*Batch) {
		return func(b *Batch) { b.PutVersion(userKey(key), 2, VersionHeader{}, bytes.Repeat([]byte{1}, size)) }
	}
	install := func() {
		if err := receive(t, e, 7, 1, chunks).Install(shard.Span{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name  string
		do    func()
		rises bool
	}{
		{"nothing", func() {}, false},
		{"a synced commit", func() { commitSync(t, e, put("a", 10)) }, true},
		{"an ingest", install, true},
		{"a commit without a sync", func() { commit(t, e, put("z", 10)) }, false},
		{"an empty synced commit after it", func() { commitSync(t, e, func(*Batch) {}) }, true},
		{"another empty one", func() { commitSync(t, e, func(*Batch) {}) }, false},
		{"an ingest over the memtable", install, true},
		{"a commit that no memtable holds", func() { commitSync(t, e, put("b", 3<<20)) }, true},
	} {
		before := e.SyncedPosition()
		step.do()
		synced := e.SyncedPosition()
		if synced < before || (synced > before) != step.rises {
			t.Errorf("%s: the position goes from %d to %d", step.name, before, synced)
		}
		disk := fs
		for crash := range 2 {
			disk = disk.CrashClone(vfs.CrashCloneCfg{})
			crashed := open(t, Config{FS: disk})
			if opened := crashed.OpenedPosition(); opened < synced || opened != crashed.SyncedPosition() {
				t.Errorf("%s, crash %d: opened at %d and synced up to %d, after %d", step.name, crash, opened, crashed.SyncedPosition(), synced)
			}
			synced = crashed.SyncedPosition()
		}
	}
}
