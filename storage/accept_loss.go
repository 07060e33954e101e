package storage

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// With Config.AcceptLoss, Open cuts damaged logs off at the damage. What remains are the commits up to some
// point, as after a crash at that point. Intact commits beyond the damage go, too: raft's logs must not
// have gaps.
//
// Before that, the store's files get a second name in a folder of their own, because Pebble deletes
// what it does not need. And the store is condemned, so that a node never starts on a store that was cut
// half-way. The caller ends that with Pardon.

// damagedDirPrefix and a number name the folder that keeps the files of a damaged store. Only an operator deletes it.
const damagedDirPrefix = "damaged-"

// cutDamagedLogs makes the store's logs pass disk.CheckLogs. It changes nothing if they do.
func (e *Engine) cutDamagedLogs() error {
	fs, dir := e.cfg.FS, e.cfg.Dir
	c, err := disk.CheckLogs(fs, dir, e.cfg.SetAside)
	if err != nil || len(c.Damage) == 0 {
		return err
	}
	damage := strings.Join(c.Damage, "; ")
	if c.Manifest.Records == 0 {
		return fmt.Errorf("%s; without the first record of the manifest no table can be found", damage)
	}
	if c.Manifest.Records < disk.InitialRecords { // the first has no sequence number, so Pebble would hide all keys
		return fmt.Errorf("%s; without the second record of the manifest no table can be read", damage)
	}
	if err := e.Condemn(damage + "; `kiloraft debug accept-loss` has begun to cut its logs, and has not finished"); err != nil {
		return err
	}
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	kept, err := keepFiles(fs, dir, names)
	if err != nil {
		return err
	}
	if !c.WALsFollowManifest {
		c.WALs = nil
	}
	// The damage goes last, so that a repetition after a crash finds it again.
	for _, name := range names {
		file, ok := disk.WALNumber(name)
		if ok && !slices.ContainsFunc(c.WALs, func(w disk.LogLength) bool { return w.File == file }) {
			err = errors.Join(err, fs.Remove(fs.PathJoin(dir, name)))
		}
	}
	if err = errors.Join(err, syncDirectory(fs, dir)); err != nil {
		return err
	}
	if len(c.WALs) > 0 {
		last := c.WALs[len(c.WALs)-1]
		if err := cutFile(fs, kept, dir, disk.WALName(last.File), last.Bytes); err != nil {
			return err
		}
	}
	if err := cutFile(fs, kept, dir, c.Manifest.Name, c.Manifest.Intact); err != nil {
		return err
	}
	if err := fs.Remove(fs.PathJoin(dir, disk.SyncedFileName)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	e.cut = fmt.Sprintf("%s. The logs were cut there, and %s has the files as they were", damage, kept)
	return syncDirectory(fs, dir)
}

// AcceptedDamage says which logs Open has cut, or which manifest it has chosen, because of Config.AcceptLoss;
// "" if none.
func (e *Engine) AcceptedDamage() string { return e.cut }

// keepFiles links the files of the store in dir into a new folder, and returns that. Pebble changes no file
// that it finds when it opens a store.
func keepFiles(fs vfs.FS, dir string, names []string) (kept string, err error) {
	for n := 1; kept == "" || slices.Contains(names, kept); n++ {
		kept = fmt.Sprint(damagedDirPrefix, n)
	}
	kept = fs.PathJoin(dir, kept)
	if err := makeDirectory(fs, kept); err != nil {
		return "", err
	}
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(dir, name))
		if err == nil && !info.IsDir() && name != disk.BallastFileName && name != disk.LockFileName {
			err = vfs.LinkOrCopy(fs, fs.PathJoin(dir, name), fs.PathJoin(kept, name))
		}
		if err != nil {
			return "", err
		}
	}
	return kept, syncDirectory(fs, kept)
}

// cutFile replaces a file in dir atomically with the first bytes of its original in kept.
func cutFile(fs vfs.FS, kept, dir, name string, bytes uint64) error {
	original, err := fs.Open(fs.PathJoin(kept, name))
	if err != nil {
		return err
	}
	defer original.Close()
	temp := fs.PathJoin(kept, "cut.tmp")
	if err := writeSyncedFile(fs, temp, io.LimitReader(original, int64(bytes))); err != nil {
		return err
	}
	if err := fs.Rename(temp, fs.PathJoin(dir, name)); err != nil {
		return err
	}
	return syncDirectory(fs, dir)
}
