package storage

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// A corrupt table ends the whole store. Stopping the replicas that read it would not be enough: a table holds the
// keys of many shards, and the logs and votes of others. No compaction that includes it can succeed, so level
// 0 would grow until all writes stop.
//
// The store is condemned first. Otherwise each start would serve until something reads the block again, and
// take leaders with it when it ends.

// dataCorruption is Pebble's DataCorruption event. It comes before the read returns its error.
func (e *Engine) dataCorruption(info pebble.DataCorruptionInfo) {
	if e.cfg.SetAside { // the rest of a copy is still of use
		e.cfg.Logger.Error("storage: corrupt data", slog.String("file", info.Path), slog.Any("error", info.Details))
		return
	}
	e.failCorrupt(fmt.Errorf("%s is corrupt: %w", e.fs.PathBase(info.Path), info.Details))
}

// damagedBlobFile is disk.BlobFS.Damaged.
func (e *Engine) damagedBlobFile(path string, cause error) error {
	e.dataCorruption(pebble.DataCorruptionInfo{Path: path, Details: cause})
	return fmt.Errorf("%w: %s: %s", ErrDamaged, e.fs.PathBase(path), cause.Error())
}

// failCorrupt condemns the store, and fails the engine.
func (e *Engine) failCorrupt(cause error) {
	err := fmt.Errorf("%w: %w", ErrDamaged, cause)
	e.condemning.Do(func() {
		if noteErr := e.Condemn(fmt.Sprintf("%v. %s", err, cmp.Or(e.cfg.ReplaceAdvice, ReplaceAdvice))); noteErr != nil {
			e.cfg.Logger.Error("storage: failed to mark the store as out of service; do not restart the node with this store", slog.Any("error", noteErr))
		}
	})
	e.fail(err)
}

// ReplaceAdvice says what an operator does with a store that is damaged. It is the default of Config.ReplaceAdvice.
const ReplaceAdvice = "Replace this store: move its folder away, start the node with an empty one and --join, and run " +
	"`kiloraft node decommission ID` with its old ID, which `kiloraft node list` shows. If no other node has the data, " +
	"restore a backup, or see `kiloraft debug accept-loss --help`"

// refuseDamagedLogs returns an error that wraps ErrDamaged if the store has lost synced writes.
func refuseDamagedLogs(fs vfs.FS, dir string, isCopy bool) (disk.ManifestScan, error) {
	c, err := disk.CheckLogs(fs, dir, isCopy)
	switch {
	case errors.Is(err, iofs.ErrNotExist), pebble.IsCorruptionError(err): // the manifest
		err = fmt.Errorf("%w: %s: %w", ErrDamaged, dir, err)
	case err != nil:
		err = fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	case len(c.Damage) > 0:
		err = fmt.Errorf("%w: %s: %s; writes that were acknowledged may be missing", ErrDamaged, dir, strings.Join(c.Damage, "; "))
	}
	return c.Manifest, err
}
