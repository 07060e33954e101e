package format1

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage"
)

// spareBytes is needed besides the new store, for the WAL of the node's first moments.
const spareBytes = 64 << 20

// prepare is step 1: it writes the new store into the staging folder, durably. An empty store has no records,
// and perhaps only some of Pebble's first files.
func (c *conversion) prepare(ctx context.Context, lock *pebble.Lock, empty bool) error {
	if _, err := c.FS.Stat(c.kept); err == nil {
		return fmt.Errorf("the old store would be kept in %s, which exists and must be moved away", c.kept)
	} else if !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	if err := c.FS.RemoveAll(c.staging); err != nil {
		return err
	}
	bytes, err := c.checkSpace()
	if err != nil {
		return err
	}
	c.Logger.Info("converting the store from format 1", "store", c.Dir, "size", mebibytes(bytes))
	if err := c.FS.MkdirAll(c.staging, 0o700); err != nil {
		return err
	}
	out := newOutput(c.FS, c.staging, c.tableBytes)
	defer out.close()
	if !empty {
		if err := c.readStore(lock, func(db *pebble.DB) error { return c.rewriteStore(ctx, db, out) }); err != nil {
			return err
		}
	}
	if err := out.finish(); err != nil {
		return err
	}
	if err := c.syncDir(c.staging); err != nil {
		return err
	}
	return c.syncDir(c.Dir)
}

// checkSpace returns the size of the old store, or an error if the new one may not fit. A value grows by its
// version and create revision. Where keys and values are tiny, that is a good part of a table.
func (c *conversion) checkSpace() (bytes uint64, err error) {
	names, err := c.storeFiles(c.Dir)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		info, err := c.FS.Stat(c.FS.PathJoin(c.Dir, name))
		if err != nil {
			return 0, err
		}
		bytes += uint64(info.Size())
	}
	usage, err := c.FS.GetDiskUsage(c.Dir)
	switch needed := bytes + bytes/2 + spareBytes; {
	case errors.Is(err, vfs.ErrUnsupported), err == nil && usage.TotalBytes == 0: // the file system reports no size
	case err != nil:
		return 0, err
	case usage.AvailBytes < needed:
		return 0, fmt.Errorf("%w: %s are needed beside the old store, and %s are free", ErrNoSpace, mebibytes(needed), mebibytes(usage.AvailBytes))
	}
	return bytes, nil
}

// readStore opens the old store for read, without changing it.
func (c *conversion) readStore(lock *pebble.Lock, read func(*pebble.DB) error) (err error) {
	defer recoverDamage(&err)
	if err := storage.CheckManifest(c.FS, c.Dir); err != nil {
		return damagedUnlessUnreadable(err)
	}
	o := pebbleOptions(c.FS)
	o.ReadOnly, o.Lock = true, lock
	db, err := pebble.Open(c.Dir, o)
	if err != nil {
		return damagedUnlessUnreadable(err)
	}
	defer db.Close()
	return read(db)
}

// rewriteStore passes all converted records to out.
func (c *conversion) rewriteStore(ctx context.Context, db *pebble.DB, out *output) error {
	p := c.newProgress(db)
	return pipeline(func(emit emitter) error {
		return rewrite(db, func(key, value []byte) error {
			if p.add(key, value) {
				if err := ctx.Err(); err != nil {
					return err
				}
				p.report(key)
			}
			return emit(key, value)
		})
	}, out.add)
}

// damagedUnlessUnreadable tells a store that cannot be opened from a disk that fails or refuses.
func damagedUnlessUnreadable(err error) error {
	if _, ofDisk := errors.AsType[*iofs.PathError](err); ofDisk && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", storage.ErrDamaged, err)
}
