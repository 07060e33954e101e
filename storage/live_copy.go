package storage

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// With Config.LiveCopies the folder may be copied while the store runs; disk/linger.go and disk/copy_point.go say how.
//
// Invariant: such a copy opens as the store would have after a crash at some moment since the copy's newest copy point,
// or it is refused. A copy of a store that had crashed is judged like the original (disk/copy_end.go).
//
// The WALs can replace all that the manifest has got since then, except for an ingest. A WAL that was copied after an
// ingest would claim rows that the copy lacks. So each ingest is followed by a record of the manifest's length.

// liveCopies is the part of an engine that serves such copies. Its methods do nothing if it is nil.
type liveCopies struct {
	points disk.CopyPoints
	gate   *clusterversion.Gate
	noting sync.Mutex // keeps the recorded length from falling
}

func (c *liveCopies) start() {
	if c != nil {
		c.points.FS.Start(c.points.Tick)
	}
}

func (c *liveCopies) hasPoints() bool { return c != nil && c.gate.IsActive(clusterversion.V9) }

// noteIngest is called after an ingest, and before any commit that relies on it.
func (c *liveCopies) noteIngest(db *pebble.DB) error {
	if !c.hasPoints() {
		return nil
	}
	c.noting.Lock()
	defer c.noting.Unlock()
	return db.Set(lastIngestKey(), encodeLastIngest(c.points.Recorder.Manifest()), pebble.NoSync)
}

func (c *liveCopies) close() error {
	if c == nil {
		return nil
	}
	c.points.FS.Close()
	return disk.RemoveCopyPoints(c.points.FS, c.points.FS.Dir)
}

func encodeLastIngest(manifest disk.LogLength) []byte {
	return codec.AppendUvarints([]byte{recordFormat}, manifest.File, manifest.Bytes)
}

// checkLastIngest returns an error if db was opened from a manifest that lacks an ingest.
func checkLastIngest(db *pebble.DB, manifest disk.ManifestScan) error {
	needed, _, err := readRecord(db, lastIngestKey(), func(b []byte) (disk.LogLength, error) {
		r := newReader(b)
		r.Format(recordFormat)
		length := disk.LogLength{File: r.Uvarint(), Bytes: r.Uvarint()}
		return length, r.Done()
	})
	if err == nil && !manifest.Reaches(needed) {
		err = errors.New("tables were ingested while it was copied")
	}
	return err
}

// settleLiveCopy turns a copy of a running store into a store that has crashed. It changes nothing in any other store,
// or in a copy that is torn or damaged. After a crash it is repeated.
func settleLiveCopy(cfg Config, lock *pebble.Lock, log pebble.Logger) error {
	fs, dir := cfg.FS, cfg.Dir
	found, err := disk.FindLiveCopy(fs, dir, len(cfg.Keys) > 0)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	if found == nil {
		return nil
	}
	var view *disk.PrefixFS
	var logs disk.LogCheck
	for _, atPoint := range []bool{false, true} {
		if view, logs, err = found.View(atPoint); err != nil {
			continue
		}
		o := baseOptions()
		o.FS, o.Lock, o.Logger, o.ReadOnly = view, lock, log, true
		if err = checkTables(dir, o, logs.Manifest); err == nil {
			break
		}
	}
	if path := (*iofs.PathError)(nil); err != nil && (!errors.As(err, &path) || disk.IsDamage(err)) {
		first, _, _ := strings.Cut(err.Error(), "\n") // Pebble has a line for each table
		return fmt.Errorf("%w: %s is a torn copy of a store that was running: %s", ErrDamaged, dir, first)
	}
	var end disk.CopyEnd
	if err == nil {
		end, err = found.CheckEnd(logs)
	}
	switch {
	case err != nil: // returned below
	case end.Damaged:
		return fmt.Errorf("%w: %s: %s; writes that were acknowledged may be missing", ErrDamaged, dir, end.Lacks)
	case end.Lacks != "":
		err = cutToView(cfg, view, logs.Manifest.Name, end.Lacks)
	default:
		cfg.Logger.Warn("storage: this is a copy of a running store; writes made after the copy are missing")
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	return nil
}

// checkTables returns an error unless a store has all tables and blob files that its logs rely on.
func checkTables(dir string, readOnly *pebble.Options, manifest disk.ManifestScan) error {
	db, err := pebble.Open(dir, readOnly)
	if err != nil {
		return err
	}
	return errors.Join(disk.CheckBlobFiles(db, readOnly.FS, dir), checkLastIngest(db, manifest), db.Close())
}
