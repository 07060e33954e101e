//go:build unix

package storage

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/crashtest"
)

// replaceManifest flushes a long local key until Pebble has begun a new manifest.
func replaceManifest(t *testing.T, e *Engine) {
	t.Helper()
	first := e.fs.Recorder.Manifest().File
	key := append([]byte{localPrefix, 'z'}, make([]byte, e.cfg.ManifestBytesMax/4)...)
	for range 20 {
		commit(t, e, func(b *Batch) { b.set(key, nil) })
		mustFlush(t, e)
		if e.fs.Recorder.Manifest().File != first {
			return
		}
	}
	t.Fatalf("the manifest has grown to %d bytes", e.fs.Recorder.Manifest().Bytes)
}

func TestManifestIsReplacedWhileTheStoreRuns(t *testing.T) {
	for _, cfg := range []Config{{}, {Simulated: true, Env: envtest.New(1)}} {
		e := open(t, cfg)
		for range 3 {
			replaceManifest(t, e)
		}
		closeEngine(t, e)
		if names := readStoreFiles(t, e.cfg.FS).named("MANIFEST"); len(names) > 2 {
			t.Errorf("the store keeps %v", names)
		}
	}
}

func TestCopiesOpenAroundANewManifest(t *testing.T) {
	cputest.Long(t)
	replace := func(c *copier) { replaceManifest(c.T, c.e) }
	for name, steps := range map[string]func(c *copier){
		"before the list":     func(c *copier) { replace(c); c.list() },
		"after the list":      func(c *copier) { c.take(".log"); replace(c) },
		"after the old one":   func(c *copier) { c.take(".log"); c.take("MANIFEST"); replace(c) },
		"between both SYNCED": func(c *copier) { c.take(".log"); c.take(".link"); replace(c) },
		"twice":               func(c *copier) { c.take(".log"); replace(c); replace(c) },
		"the newest point names the old one": func(c *copier) {
			c.take(".point")
			replace(c)
			c.list()
			c.listed = slices.DeleteFunc(c.listed, func(name string) bool { return strings.Contains(name, ".point") })
			c.take(".log")
			commit(c, c.e, func(b *Batch) { b.PutIdentity(Identity{Node: 1}) })
			mustFlush(c, c.e) // the copy lacks this table
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCopier(t)
			steps(c)
			c.take("")
			c.check(c.e.Abandon())
			c.e.db = nil
			for _, dir := range []string{c.e.cfg.Dir, c.target} {
				if got := dump(t, open(t, liveConfig(dir)), shard.UserSpan()); len(got) != 3 {
					t.Errorf("%s has %.40q, want 3 keys", dir, got)
				}
			}
		})
	}
}

// The copy knows of a manifest with a higher number than the one that its own start begins.
func TestCrashInTheFirstStartOnACopyThatMissedANewManifest(t *testing.T) {
	cputest.Long(t)
	for _, late := range []string{"SYNCED", "SYNCED.link"} {
		c := newCopier(t)
		c.skip(late)
		c.take("")
		replaceManifest(t, c.e)
		c.listed = []string{late}
		c.take("")
		watched, cfg := crashtest.Watch(t, c.target, 1), liveConfig(c.target)
		cfg.FS = watched.FS()
		e := open(t, cfg)
		points := watched.Stop()
		closeEngine(t, e)
		for i, point := range points {
			point.Write(t, c.target, i%2 == 0)
			e, err := Open(cfg)
			if err != nil {
				t.Fatalf("%s, %v: %v", late, point, err)
			}
			if keys := len(dump(t, e, shard.UserSpan())); keys != 3 {
				t.Errorf("%s, %v: the store has %d keys", late, point, keys)
			}
			c.check(e.Close())
		}
	}
}

func TestAcceptLossAfterANewManifest(t *testing.T) {
	fs := vfs.NewCrashableMem()
	// AcceptLoss turns compactions off, so that each record of the manifest is a flush.
	e := open(t, Config{FS: fs, ManifestBytesMax: 1 << 10, AcceptLoss: true})
	putKey(t, e, 0, 10)
	replaceManifest(t, e)
	initial := int(e.fs.Recorder.Manifest().Bytes)
	putKey(t, e, 1, 10)
	mustFlush(t, e)
	putKey(t, e, 2, 10)
	files := readStoreFiles(t, killed(fs))
	manifest, wal, wals := files.newest("MANIFEST"), files.newest(".log"), e.fs.Recorder.Current().WALs
	requireCutAfter(t, "a flip in the WAL", files.flipped(wal, bytes.Index(files[wal], []byte("k00002")), 0), 2)
	lostFlush := files.flipped(manifest, len(files[manifest])-1, 0)
	requireCutAfter(t, "a flush is lost", lostFlush, 3)
	requireCutAfter(t, "and its WAL", lostFlush.with(disk.WALName(wals[len(wals)-2].File), nil), 1)

	files = files.flipped(manifest, initial-1, 0)
	left := files.disk(t)
	cut, err := Open(Config{Dir: "store", FS: left, AcceptLoss: true})
	if err == nil {
		defer cut.Close()
		t.Fatalf("without the second record the store opens, with %d keys", len(dump(t, cut, shard.UserSpan())))
	}
	if !errors.Is(err, ErrDamaged) || !maps.EqualFunc(files, readStoreFiles(t, left), bytes.Equal) {
		t.Errorf("the store is not refused as it was: %v", err)
	}
}
