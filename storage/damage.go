package storage

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A crash leaves the manifest and the newest WAL with an end that cannot be read, and Pebble drops such
// an end without a word. That is right only if the end was never synced. Otherwise the disk has damaged
// the log, and replicas would forget what they have voted for and acknowledged.
//
// So Open reads the logs first, and refuses a store if one of them ends before a point that is known to
// have been synced. There are four witnesses:
//
//   - the file SYNCED (synced_lengths.go), which also knows of a WAL that is cut off or gone;
//   - later chunks of a WAL (wal_scan.go), which know of all but its last few syncs;
//   - a later WAL: Pebble closes and syncs a WAL before it creates the next one;
//   - a later record of the manifest (manifest.go).
//
// The check writes nothing, so a store that is refused once is refused at every start.

// logCheck is the state of the logs that Pebble would replay.
type logCheck struct {
	manifest manifestScan
	// wals are the intact bytes of the WALs that are not flushed, up to and including the first
	// damaged one. They hold the commits up to some point without a gap.
	wals []logLength
	// walsFollowManifest: no WAL can be missing unnoticed between the intact part of the manifest and wals.
	walsFollowManifest bool
	// damage describes the first damage in the manifest, and the first in the WALs.
	damage []string
}

// checkLogs reads the manifest and the WALs of the store in dir. isCopy: SetAside has made it.
func checkLogs(fs vfs.FS, dir string, isCopy bool) (logCheck, error) {
	var c logCheck
	synced, err := readSyncedLengths(fs, dir)
	if err != nil {
		return c, err
	}
	if c.manifest, err = scanManifest(fs, dir); err != nil || c.manifest.name == "" {
		return c, err // pebble.Open reports a store without a manifest
	}
	m := &c.manifest
	file, _ := manifestNumber(m.name)
	switch {
	case m.damage != nil:
		c.damage = append(c.damage, m.damage.Error())
	case file == synced.manifest.file && m.intact < synced.manifest.bytes:
		c.damage = append(c.damage, shortLogText(m.name, m.intact, synced.manifest.bytes))
	case file < synced.manifest.file:
		c.damage = append(c.damage, fmt.Sprintf("%s is current, and had been replaced by manifest %d", m.name, synced.manifest.file))
	}
	// A lost record may be that of a flush whose WAL is deleted. SYNCED knows of that WAL if the same process has
	// written it. Each process begins a manifest with two records: the state that it found, and its first flush.
	c.walsFollowManifest = len(c.damage) == 0 || file == synced.manifest.file && m.records >= 2 &&
		(len(synced.wals) < syncedWALsMax || synced.wals[0].file <= m.firstWAL)
	damage, err := c.checkWALs(fs, dir, synced, isCopy)
	if damage != "" {
		c.damage = append(c.damage, damage)
	}
	return c, err
}

// checkWALs fills c.wals, and describes the first damage.
func (c *logCheck) checkWALs(fs vfs.FS, dir string, synced syncedLengths, isCopy bool) (damage string, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return "", err
	}
	var present []uint64
	for _, name := range names {
		if file, ok := walNumber(name); ok && name == walName(file) {
			present = append(present, file)
		}
	}
	files := slices.Clone(present)
	for _, w := range synced.wals {
		if w.bytes > 0 {
			files = append(files, w.file)
		}
	}
	slices.Sort(files)
	files = slices.DeleteFunc(slices.Compact(files), func(file uint64) bool { return file < c.manifest.firstWAL })
	for i, file := range files {
		name := walName(file)
		if !slices.Contains(present, file) {
			return name + " is missing", nil
		}
		f, err := fs.Open(fs.PathJoin(dir, name))
		if err != nil {
			return "", err
		}
		scan, err := scanWAL(f, file)
		f.Close()
		if err != nil {
			return "", err
		}
		c.wals = append(c.wals, logLength{file, scan.intact})
		known, _ := synced.wal(file)
		if !isCopy { // earlier releases copy a WAL while it is written, and get later chunks without earlier ones
			known = max(known, scan.synced)
		}
		if scan.intact < known {
			return shortLogText(name, scan.intact, known), nil
		}
		if i+1 < len(files) && !scan.closed && slices.Contains(present, files[i+1]) {
			return fmt.Sprintf("%s breaks off at byte %d, and %s follows it", name, scan.intact, walName(files[i+1])), nil
		}
	}
	return "", nil
}

// refuseDamagedLogs returns an error that wraps ErrDamaged if the store has lost synced writes.
func refuseDamagedLogs(fs vfs.FS, dir string, isCopy bool) error {
	c, err := checkLogs(fs, dir, isCopy)
	switch {
	case errors.Is(err, iofs.ErrNotExist): // the manifest
		return fmt.Errorf("%w: %s: %w", ErrDamaged, dir, err)
	case err != nil:
		return fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	case len(c.damage) > 0:
		return fmt.Errorf("%w: %s: %s; writes that were acknowledged may be missing", ErrDamaged, dir, strings.Join(c.damage, "; "))
	}
	return nil
}

func shortLogText(name string, intact, synced uint64) string {
	return fmt.Sprintf("%s can be read up to byte %d, and at least %d bytes were synced", name, intact, synced)
}

func walName(file uint64) string { return fmt.Sprintf("%06d.log", file) }

// walNumber returns the file number in the name of a WAL.
func walNumber(name string) (file uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, ".log")
	file, err := strconv.ParseUint(digits, 10, 64)
	return file, ok && err == nil
}

// manifestNumber returns the file number in the name of a manifest.
func manifestNumber(name string) (file uint64, ok bool) {
	digits, ok := strings.CutPrefix(name, "MANIFEST-")
	file, err := strconv.ParseUint(digits, 10, 64)
	return file, ok && err == nil
}
