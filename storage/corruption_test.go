package storage

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// Whoever reads a corrupt table first, the engine fails with ErrDamaged, and the store is refused from then on.
func TestCorruptTableCondemnsTheStore(t *testing.T) {
	mem := storeFiles{}.disk(t)
	e := open(t, Config{FS: mem})
	for n := range 20 {
		putKey(t, e, n, 100)
	}
	closeEngine(t, e)
	files := readStoreFiles(t, mem)
	table := files.newest(".sst")

	for reader, read := range map[string]func(e *Engine){
		"a scan": func(e *Engine) {
			v := e.NewView()
			defer v.Close()
			if _, _, err := v.Scan(ScanOptions{Span: shard.UserSpan(), At: shard.MaxRevision}); err == nil {
				t.Error("the scan succeeds")
			}
		},
		"a compaction": func(e *Engine) {
			b := e.NewBatch()
			b.PutVersion(userKey("k00010"), 2, VersionHeader{}, nil) // so that the table is not just moved
			if e.Commit(b) != nil {
				return // Pebble opens each table by itself after a start
			}
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				<-e.reported
				cancel() // Pebble repeats a failed compaction for ever
			}()
			_ = e.db.Compact(ctx, []byte{0x00}, []byte{0xff, 0x00}, false)
		},
	} {
		for part, at := range map[string]int{"a data block": bodyOffset() + 30, "the footer": len(files[table]) - 3} {
			fs, failed := files.flipped(table, at, 0).disk(t), make(chan error, 1)
			e, err := Open(Config{Keys: testKeys, Dir: "store", FS: fs, Fatal: func(err error) { failed <- err }})
			if err != nil {
				t.Fatal(err)
			}
			read(e)
			if e.failure() == nil {
				t.Fatalf("%s meets damage in %s, and the engine goes on", reader, part)
			}
			if err := <-failed; !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), table) {
				t.Errorf("%s meets damage in %s: %v", reader, part, err)
			}
			e.stopWaiters()
			if err := e.Abandon(); err != nil {
				t.Log(err)
			}
			_, err = Open(Config{Keys: testKeys, Dir: "store", FS: fs})
			if !errors.Is(err, ErrCondemned) || !strings.Contains(err.Error(), table) || !strings.Contains(err.Error(), ReplaceAdvice) {
				t.Errorf("the start after %s has met damage in %s: %v", reader, part, err)
			}
		}
	}
}
