package format1

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func TestDamagedFilesAreRefused(t *testing.T) {
	flip := func(text string) string { return text[:40] + string([]byte{^text[40]}) + text[41:] }
	for _, x := range []struct {
		name, file string
		damage     func(string) string // nil: the file is removed
	}{
		{"a block of a table", ".sst", flip},
		{"a short table", ".sst", func(text string) string { return text[:len(text)/2] }},
		{"no table", ".sst", nil},
		{"the manifest", "MANIFEST", flip},
		{"no manifest", "MANIFEST", nil},
		{"no marker of the manifest", "marker.manifest", nil},
	} {
		t.Run(x.name, func(t *testing.T) {
			fs := oldStore(t, oldRecords(t))
			all := files(t, fs, dir)
			for _, name := range slices.Sorted(maps.Keys(all)) {
				if !strings.Contains(name, x.file) || strings.Contains(name, "/") || x.file == "MANIFEST" && !strings.HasPrefix(name, x.file) {
					continue
				}
				if check(t, fs.Remove(dir+"/"+name)); x.damage != nil {
					writeFile(t, fs, dir+"/"+name, x.damage(all[name]))
				}
			}
			expectRefusal(t, fs, func() error { return convert(t, fs) }, storage.ErrDamaged, "restore it from a copy")
		})
	}
}

func TestDamagedRecordsAreRefused(t *testing.T) {
	const (
		user    = replicaPrefix + "\x00\x00\x00\x00\x00\x00\x00\x02"
		version = userPrefix + "k\x00\x00\x00\x00\x00\x00\x00\x00\x05\x09"
		entry   = user + "\x10\x00\x00\x00\x00\x00\x00\x00"
	)
	for _, x := range []struct{ key, value, reason string }{ // without a value the record is removed
		{"\x01x\x00", "\x01", "no such key"},
		{user + "\x06\x00", "\x01", "no such key"},
		{identityKey, "\x02", "not of format 1"},
		{user + "\x01\x00", "\x01\x0a", "record 0172"},
		{user + "\x01\x00", "", "a log and no state"},
		{storedBoundKey, "\x01short", "the bound of revisions"},
		{version, "\x01\x04session1\x01", "version flags"},
		{version, "\x01\x02session1\x01\x05", "a marker names revision 5"},
		{userPrefix + "k\x00", "\x01\x00session1\x01", "has no revision"},
		{entry + "\x32\x00", "", "lacks entry 50"},
		{entry + "\x32\x00", "\x01\x09\x01", "was applied with term"},
		{entry + "\x40\x00", "", "lacks entry 64"},
		{entry + "\x40\x00", "\x01\x06\x04", "an entry of kind 4"},
		{entry + "\x40\x00", "\x01\x06\x01\x01\x0f\x01\x01\x01\x63\x00session1\x01\x01", "a command of kind 99"},
	} {
		records := slices.DeleteFunc(oldRecords(t), func(r record) bool { return string(r.key) == x.key })
		if x.value != "" {
			records = append(records, record{[]byte(x.key), []byte(x.value)})
		}
		fs := oldStore(t, records)
		expectRefusal(t, fs, func() error { return convert(t, fs) }, storage.ErrDamaged, x.reason)
	}
}

func FuzzRecord(f *testing.F) {
	for _, r := range oldRecords(f) {
		f.Add(r.key, r.value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		w := &rewriter{emit: func(_, _ []byte) error { return nil }}
		for _, log := range []*logRewriter{{shard: 1, applied: 63, last: 63, epochVersion: 1}, {shard: 2, applied: 63, last: 63}} {
			w.log = log
			if err := errors.Join(w.add(key, value), w.releaseTombstone(true)); err != nil && !errors.Is(err, shard.ErrMalformed) {
				t.Error(err)
			}
			if _, err := log.convert(log.last+1, value); err != nil && !errors.Is(err, shard.ErrMalformed) {
				t.Error(err)
			}
		}
	})
}
