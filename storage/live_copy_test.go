//go:build unix

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// roomyFS hides how full the machine's disk is.
type roomyFS struct{ vfs.FS }

func (roomyFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

func liveConfig(dir string) Config {
	return Config{Dir: dir, FS: roomyFS{vfs.Default}, MemoryBytes: memoryBytesMin, LiveCopies: true, Keys: testKeys}
}

// copier is `cp -r` in steps.
type copier struct {
	*testing.T
	e      *Engine
	target string
	listed []string // and not copied yet
	puts   int
}

// newCopier has listed a store with two keys in tables and a third in the WAL.
func newCopier(t *testing.T) *copier {
	c := &copier{T: t, e: open(t, liveConfig(t.TempDir())), target: t.TempDir()}
	for range 2 {
		c.put()
		mustFlush(t, c.e)
	}
	c.put()
	c.list()
	return c
}

func (c *copier) list() {
	c.e.live.points.Tick(time.Now().Add(time.Hour))
	var err error
	c.listed, err = vfs.Default.List(c.e.cfg.Dir)
	c.check(err)
}

func (c *copier) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *copier) put() {
	c.puts++
	commitSync(c, c.e, func(b *Batch) {
		b.PutIdentity(Identity{Node: 1}) // so that tables overlap
		b.PutVersion(userKey(fmt.Sprint(c.puts)), shard.Revision(c.puts), VersionHeader{}, bytes.Repeat([]byte{1}, 2000))
	})
}

func (c *copier) ingest() {
	commitSync(c, c.e, func(b *Batch) { b.IngestRows(&testState(7, shard.UserSpan()).Descriptor, rowsToIngest()) })
}

// take copies the remaining files whose names contain a text, and returns the last by name.
func (c *copier) take(text string) (last string) {
	c.listed = slices.DeleteFunc(c.listed, func(name string) bool {
		if !strings.Contains(name, text) {
			return false
		}
		path := filepath.Join(c.target, name)
		c.check(os.WriteFile(path, readFile(c, vfs.Default, filepath.Join(c.e.cfg.Dir, name)), 0o600))
		last = max(last, path)
		return true
	})
	return last
}

func (c *copier) skip(suffix string) {
	c.listed = slices.DeleteFunc(c.listed, func(name string) bool { return strings.HasSuffix(name, suffix) })
}

// keepLinks copies SYNCED as `cp -a` does. The copy then looks like the original.
func (c *copier) keepLinks() {
	link := c.take(".link")
	c.take("SYNCED")
	c.check(errors.Join(os.Remove(link), os.Link(strings.TrimSuffix(link, ".link"), link)))
}

func TestLiveCopyOpensWholeOrNotAtAll(t *testing.T) {
	cputest.Long(t)
	const refused = 0
	keysWithAHole := 3
	if testKeys != nil {
		keysWithAHole = refused
	}
	for name, test := range map[string]struct {
		keys  int
		steps func(c *copier)
	}{
		"the WAL last":  {4, func(c *copier) { c.take("SYNCED"); c.put() }},
		"the WAL first": {3, func(c *copier) { c.take(".log"); c.put() }},
		"a flush and a compaction": {4, func(c *copier) {
			c.put()
			mustFlush(c, c.e)
			c.check(c.e.db.Compact(c.Context(), []byte{1, 0}, []byte{3, 0}, false))
			c.e.db.TestOnlyWaitForCleaning()
			c.put()
		}},
		"no flush since a restart": {4, func(c *copier) {
			c.check(c.e.Abandon())
			c.e.db = nil
			c.e = open(c, liveConfig(c.e.cfg.Dir))
			c.put()
			c.list()
		}},
		"a hole in the WAL": {keysWithAHole, func(c *copier) {
			wals := c.e.fs.Recorder.Current().WALs
			for range 40 {
				c.put()
			}
			path := c.take(".log")
			wal := readFile(c, vfs.Default, path)
			clear(wal[headerBytes():][wals[len(wals)-1].Bytes:][:100])
			c.check(os.WriteFile(path, wal, 0o600))
		}},
		"the WAL is reused": {refused, func(c *copier) {
			for range 6 {
				c.put()
				mustFlush(c, c.e)
			}
		}},
		"small memtables are flushed": {4, func(c *copier) {
			c.e.fs.Reuse.BytesMax.Store(6 << 20)
			for range 3 {
				c.put()
				mustFlush(c, c.e)
			}
		}},
		"an ingest after the WAL":  {3, func(c *copier) { c.take(".log"); c.ingest() }},
		"an ingest before the WAL": {refused, func(c *copier) { c.take("MANIFEST"); c.take("SYNCED"); c.ingest() }},
		"links, and an ingest":     {refused, func(c *copier) { c.take("MANIFEST"); c.keepLinks(); c.ingest() }},
		"links, and a lost write":  {refused, func(c *copier) { c.take(".log"); c.put(); c.keepLinks() }},
		"no WAL":                   {refused, func(c *copier) { c.check(os.Remove(c.take(".log"))) }},
		"no tables":                {refused, func(c *copier) { c.skip(".sst") }},
		"a short WAL":              {refused, func(c *copier) { c.check(os.Truncate(c.take(".log"), 100)) }},
		"no blob files":            {refused, func(c *copier) { c.skip(".blob") }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCopier(t)
			test.steps(c)
			c.take("")
			if test.keys != refused {
				got, all := dump(t, open(t, liveConfig(c.target)), shard.UserSpan()), dump(t, c.e, shard.UserSpan())
				foreign := slices.ContainsFunc(got, func(version string) bool { return !slices.Contains(all, version) })
				if len(got) != test.keys || foreign {
					t.Errorf("the copy has %.40q, want %d keys", got, test.keys)
				}
				return
			}
			before := files(t, vfs.Default, c.target)
			var err error
			for range 2 {
				if _, err = Open(liveConfig(c.target)); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrCondemned) {
					t.Fatalf("opening gives %v", err)
				}
			}
			if t.Log(err); errors.Is(err, ErrDamaged) && !maps.Equal(before, files(t, vfs.Default, c.target)) {
				t.Error("the refusal has changed the copy")
			}
		})
	}
}

func TestClosedStoreKeepsNothingForCopies(t *testing.T) {
	c := newCopier(t)
	c.ingest()
	closeEngine(t, c.e)
	for _, pattern := range []string{"SYNCED.*", incomingDir + "/*"} {
		if left, _ := filepath.Glob(filepath.Join(c.e.cfg.Dir, pattern)); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	}
	open(t, liveConfig(c.e.cfg.Dir))
}

func TestFormatOfLiveCopies(t *testing.T) {
	cfg := liveConfig(t.TempDir())
	cfg.InitialVersion = clusterversion.V8
	e := open(t, cfg)
	names := func() []string {
		paths, _ := filepath.Glob(filepath.Join(e.cfg.Dir, "SYNCED.*"))
		return paths
	}
	if len(names()) > 0 {
		t.Errorf("version 8 has %v", names())
	}
	raise(t, e, clusterversion.V9)
	s := goldentest.NewSamples(t, "v9_live_copy", *update)
	s.Text("files", "%s %s", filepath.Base(names()[0]), filepath.Base(names()[1]))
	s.Bytes("key of the last ingest", lastIngestKey())
	s.Bytes("its value", encodeLastIngest(disk.LogLength{File: 7, Bytes: 300}))
	s.Check()
}

func TestLiveCopyHasTheJournal(t *testing.T) {
	c := newCopier(t)
	l, j := newLog(t, c.e, 5), NewJournal(c.e, 0, 1<<20)
	commitSync(t, c.e, func(b *Batch) { j.Append(b, l, entries(1, 11, 13, 10)) })
	c.take("")
	if copied := openLog(t, open(t, liveConfig(c.target)), 5, 1); copied.last != 13 || j.Bytes() == 0 {
		t.Errorf("the copy's log ends at %d; the journal has %d bytes", copied.last, j.Bytes())
	}
}
