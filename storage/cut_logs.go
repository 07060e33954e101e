package storage

import (
	"errors"
	iofs "io/fs"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// Before the logs of a live copy are cut, they get a second name in a folder "cut-N". N is the number of the manifest,
// which each start raises. So a start that is repeated after a crash finds its folder, and leaves it as it is.
//
// A folder has one WAL, the manifest and SYNCED. It has no tables, which would double the store and each later copy.
const (
	cutDirPrefix = "cut-"
	// cutDirsMax bounds these folders. All but the newest came with the copy, so its original had them.
	cutDirsMax = 3
)

// cutToView cuts the logs of a live copy to what view shows of them. lacks says why.
func cutToView(cfg Config, view *disk.PrefixFS, manifest, lacks string) error {
	fs, dir, names := cfg.FS, cfg.Dir, slices.Sorted(maps.Keys(view.Bytes))
	kept := fs.PathJoin(dir, cutDirPrefix+strings.TrimPrefix(manifest, "MANIFEST-"))
	if err := keepLogs(fs, dir, kept, append([]string{disk.SyncedFileName}, names...)); err != nil {
		return err
	}
	cfg.Logger.Error("storage: this is a copy of a running store; truncated its logs, so writes made during "+
		"the copy are missing. If the node was stopped at the time, this copy is damaged: use another one",
		slog.String("reason", lacks), slog.String("kept", kept))
	if err := removeOldCutLogs(cfg); err != nil {
		return err
	}
	for _, name := range names {
		if err := cutFile(fs, dir, dir, name, view.Bytes[name]); err != nil {
			return err
		}
	}
	if err := fs.Remove(fs.PathJoin(dir, disk.SyncedFileName)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	if err := syncDirectory(fs, dir); err != nil {
		return err
	}
	// The original may have begun a manifest with a higher number than this start will. disk.FindLiveCopy could then
	// not tell that the copy was opened.
	return errors.Join(disk.RemoveCopyPoints(fs, dir), syncDirectory(fs, dir))
}

// keepLogs links files of dir into the folder kept, atomically and durably, unless that exists.
func keepLogs(fs vfs.FS, dir, kept string, names []string) error {
	if _, err := fs.Stat(kept); !errors.Is(err, iofs.ErrNotExist) {
		return errors.Join(err, syncDirectory(fs, dir))
	}
	temp := kept + setAsideTemp
	if err := errors.Join(fs.RemoveAll(temp), makeDirectory(fs, temp)); err != nil {
		return err
	}
	for _, name := range names {
		err := vfs.LinkOrCopy(disk.OptionalLinksFS{FS: fs}, fs.PathJoin(dir, name), fs.PathJoin(temp, name))
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	if err := syncDirectory(fs, temp); err != nil {
		return err
	}
	return errors.Join(fs.Rename(temp, kept), syncDirectory(fs, dir))
}

func removeOldCutLogs(cfg Config) error {
	names, err := cfg.FS.List(cfg.Dir)
	byNumber := map[uint64]string{}
	for _, name := range names {
		digits, ok := strings.CutPrefix(name, cutDirPrefix)
		if number, err := strconv.ParseUint(digits, 10, 64); ok && err == nil {
			byNumber[number] = cfg.FS.PathJoin(cfg.Dir, name)
		}
	}
	numbers := slices.Sorted(maps.Keys(byNumber))
	for _, number := range numbers[:max(0, len(numbers)-cutDirsMax)] {
		cfg.Logger.Warn("storage: removing logs from an earlier truncation", slog.String("folder", byNumber[number]))
		err = errors.Join(err, cfg.FS.RemoveAll(byNumber[number]))
	}
	return err
}
