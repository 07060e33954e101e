package disk

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A crash leaves the manifest and the newest WAL with an end that cannot be read, and Pebble drops such
// an end without a word. That is right only if the end was never synced. Otherwise the disk has damaged
// the log, and replicas would forget what they have voted for and acknowledged.
//
// So storage.Open reads the logs first, and refuses a store if one of them ends before a point that is known to
// have been synced. There are four witnesses:
//
//   - the file SYNCED (synced_lengths.go), which also knows of a WAL that is cut off or gone;
//   - later chunks of a WAL (wal_scan.go), which know of all but its last few syncs;
//   - a later WAL: Pebble closes and syncs a WAL before it creates the next one;
//   - a later record of the manifest (manifest.go).
//
// The check writes nothing, so a store that is refused once is refused at every start.

// LogCheck is the state of the logs that Pebble would replay.
type LogCheck struct {
	Manifest ManifestScan
	// WALs are the intact bytes of the WALs that are not flushed, up to and including the first
	// damaged one. They hold the commits up to some point without a gap.
	WALs []LogLength
	// WALsFollowManifest: no WAL can be missing unnoticed between the intact part of the manifest and WALs.
	WALsFollowManifest bool
	// Damage describes the first damage in the manifest, and the first in the WALs.
	Damage []string
}

// CheckLogs reads the manifest and the WALs of the store in dir. isCopy: storage.Engine.SetAside has made it.
func CheckLogs(fs vfs.FS, dir string, isCopy bool) (LogCheck, error) {
	synced, err := readSyncedLengths(fs, dir)
	if err != nil {
		return LogCheck{}, err
	}
	return checkLogsAgainst(fs, dir, synced, isCopy)
}

func checkLogsAgainst(fs vfs.FS, dir string, synced SyncedLengths, isCopy bool) (c LogCheck, err error) {
	if c.Manifest, err = scanManifest(fs, dir); err != nil || c.Manifest.Name == "" {
		return c, err // pebble.Open reports a store without a manifest
	}
	m := &c.Manifest
	file, _ := manifestNumber(m.Name)
	switch {
	case m.damage != nil:
		c.Damage = append(c.Damage, m.damage.Error())
	case file == synced.manifest.File && m.Intact < synced.manifest.Bytes:
		c.Damage = append(c.Damage, shortLogText(m.Name, m.Intact, synced.manifest.Bytes))
	case file < synced.manifest.File:
		c.Damage = append(c.Damage, fmt.Sprintf("%s is current, and had been replaced by manifest %d", m.Name, synced.manifest.File))
	}
	// A lost record may be that of a flush whose WAL is deleted. SYNCED knows of that WAL if the same process has
	// written it. That holds after the initial records: a manifest has one writer, whose start flushes all older WALs.
	c.WALsFollowManifest = len(c.Damage) == 0 || file == synced.manifest.File && m.Records >= InitialRecords &&
		(len(synced.WALs) < syncedWALsMax || synced.WALs[0].File <= m.firstWAL)
	damage, err := c.checkWALs(fs, dir, synced, isCopy)
	if damage != "" {
		c.Damage = append(c.Damage, damage)
	}
	return c, err
}

// checkWALs fills c.WALs, and describes the first damage.
func (c *LogCheck) checkWALs(fs vfs.FS, dir string, synced SyncedLengths, isCopy bool) (damage string, err error) {
	names, err := fs.List(dir)
	if err != nil {
		return "", err
	}
	var present []uint64
	for _, name := range names {
		if file, ok := WALNumber(name); ok && name == WALName(file) {
			present = append(present, file)
		}
	}
	files := slices.Clone(present)
	for _, w := range synced.WALs {
		if w.Bytes > 0 {
			files = append(files, w.File)
		}
	}
	slices.Sort(files)
	files = slices.DeleteFunc(slices.Compact(files), func(file uint64) bool { return file < c.Manifest.firstWAL })
	for i, file := range files {
		name := WALName(file)
		if !slices.Contains(present, file) {
			return name + " is missing", nil
		}
		f, err := fs.Open(fs.PathJoin(dir, name))
		if err != nil {
			return "", err
		}
		scan, err := scanWAL(f, file)
		f.Close()
		if pebble.IsCorruptionError(err) { // the header of an encrypted WAL
			c.WALs = append(c.WALs, LogLength{File: file})
			return err.Error(), nil
		}
		if err != nil {
			return "", err
		}
		c.WALs = append(c.WALs, LogLength{file, scan.intact})
		known, _ := synced.wal(file)
		if !isCopy { // earlier releases copy a WAL while it is written, and get later chunks without earlier ones
			known = max(known, scan.synced)
		}
		if scan.intact < known {
			return shortLogText(name, scan.intact, known), nil
		}
		if i+1 < len(files) && !scan.closed && slices.Contains(present, files[i+1]) {
			return fmt.Sprintf("%s breaks off at byte %d, and %s follows it", name, scan.intact, WALName(files[i+1])), nil
		}
	}
	return "", nil
}

func shortLogText(name string, intact, synced uint64) string {
	return fmt.Sprintf("%s can be read up to byte %d, and at least %d bytes were synced", name, intact, synced)
}

// WALName returns the name of the WAL with a file number.
func WALName(file uint64) string { return fmt.Sprintf("%06d.log", file) }

// WALNumber returns the file number in the name of a WAL.
func WALNumber(name string) (file uint64, ok bool) {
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
