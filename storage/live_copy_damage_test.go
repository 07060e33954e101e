//go:build unix

package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/crashtest"
)

func TestCopyOfACrashedStoreIsJudgedLikeTheOriginal(t *testing.T) {
	c := newCopier(t)
	for range 8 { // the copy has no point that knows of these
		c.put()
	}
	mustFlush(t, c.e)
	c.take("marker")
	wal, manifest := c.take(".log"), c.take("MANIFEST")
	c.take("")
	for name, test := range map[string]struct {
		path   string
		damage func([]byte) []byte
	}{
		"a flipped bit":              {wal, func(b []byte) []byte { b[5000] ^= 1; return b }},
		"a lost page":                {wal, func(b []byte) []byte { clear(b[4096:8192]); return b }},
		"a short WAL":                {wal, func(b []byte) []byte { return b[:5000] }},
		"the manifest's last record": {manifest, func(b []byte) []byte { b[len(b)-1] ^= 1; return b }},
	} {
		sound := readFile(t, vfs.Default, test.path)
		c.check(os.WriteFile(test.path, test.damage(bytes.Clone(sound)), 0o600))
		before := files(t, vfs.Default, c.target)
		if _, err := Open(liveConfig(c.target)); !errors.Is(err, ErrDamaged) {
			t.Fatalf("%s: opening gives %v", name, err)
		}
		if !maps.Equal(before, files(t, vfs.Default, c.target)) {
			t.Fatalf("%s: the refusal has changed the copy", name)
		}
		c.check(os.WriteFile(test.path, sound, 0o600))
	}
	if got := dump(t, open(t, liveConfig(c.target)), shard.UserSpan()); len(got) != c.puts {
		t.Errorf("the sound copy has %d of %d keys", len(got), c.puts)
	}
}

// copyAheadOfTheWriter makes a copy with three keys, whose WAL and manifest must be cut. It returns their contents.
func (c *copier) copyAheadOfTheWriter() map[string][]byte {
	c.take("marker")
	wal := c.take(".log")
	c.put()
	mustFlush(c, c.e)
	logs := map[string][]byte{}
	for _, path := range []string{wal, c.take("MANIFEST")} {
		logs[filepath.Base(path)] = readFile(c, vfs.Default, path)
	}
	c.take("")
	return logs
}

func TestWhatIsCutFromALiveCopyIsLoggedAndBounded(t *testing.T) {
	c := newCopier(t)
	for n := range cutDirsMax + 1 {
		c.copyAheadOfTheWriter()
		var log bytes.Buffer
		cfg := liveConfig(c.target)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
		c.e = open(t, cfg)
		kept, _ := filepath.Glob(filepath.Join(c.target, cutDirPrefix+"*"))
		if len(kept) != min(n+1, cutDirsMax) || !strings.Contains(log.String(), kept[len(kept)-1]) {
			t.Fatalf("copy %d keeps %v, and logs %q", n, kept, &log)
		}
		c.target = t.TempDir()
		for _, dir := range kept {
			c.check(os.Rename(dir, filepath.Join(c.target, filepath.Base(dir))))
		}
		c.put()
		c.list()
	}
}

func TestCrashInTheFirstStartOnALiveCopy(t *testing.T) {
	cputest.Long(t)
	c := newCopier(t)
	logs := c.copyAheadOfTheWriter()
	watched, cfg := crashtest.Watch(t, c.target, 1), liveConfig(c.target)
	cfg.FS = watched.FS()
	e := open(t, cfg)
	points := watched.Stop()
	closeEngine(t, e)
	for i, point := range points {
		point.Write(t, c.target, i%2 == 0)
		e, err := Open(cfg)
		if err != nil {
			t.Fatalf("%v: %v", point, err)
		}
		keys := len(dump(t, e, shard.UserSpan()))
		c.check(e.Close())
		kept, _ := filepath.Glob(filepath.Join(c.target, cutDirPrefix+"*"))
		if keys != 3 || len(kept) != 1 {
			t.Fatalf("%v: the store has %d keys, and keeps %v", point, keys, kept)
		}
		for name, content := range logs {
			if !bytes.Equal(content, readFile(t, vfs.Default, filepath.Join(kept[0], name))) {
				t.Fatalf("%v: %s is not kept as it was", point, name)
			}
		}
	}
	t.Log(len(points), "points")
}
