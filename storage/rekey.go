package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// Open encrypts a store, gives it another key, or decrypts it, under the lock and before Pebble opens it. Compactions
// could do that while the node serves, but would never reach some files. Here the old key opens nothing afterwards.
//
//  1. Find the files that have another key, and check the free space. A refusal has changed nothing.
//  2. Sync the note REKEYING, with all keys in use (store_keys.go).
//  3. Copy each file under the new key, sync the copy, and rename it over the file. Then sync the directories.
//  4. Remove the note.
//
// Invariants:
//
//   - After a crash each file is whole, under a key that the note names. The next start continues, towards any key.
//   - The format file is encrypted first and decrypted last. So a binary that knows no encryption refuses the store as
//     long as any file is encrypted.
//   - A file without a header passes for plain only if the format file is plain, or the note says "plain".

const (
	rekeyingFileTemp = rekeyingFileName + ".tmp"
	// rekeyReportBytes is how much is copied between two messages: about five seconds' worth.
	rekeyReportBytes = 1 << 30
)

// keptDirs matches the paths of the directories, below the store's, that keep files of the store. Open empties
// "incoming", and "format1" is for a release that knows no encryption.
var keptDirs = regexp.MustCompile(`^(` + setAsideDir + `|(` + setAsideDir + `/|` + cutDirPrefix + `|` +
	damagedDirPrefix + `)\d+(\.tmp)?)$`)

// rekeying is one change of a store's key.
type rekeying struct {
	cfg     Config // its FS does not decrypt
	sources encryption.Keys
	target  *encryption.Key
	resumes bool // an earlier start has begun it, so the store opens under no single key

	dirs       []string
	files      []rekeyedFile // without the format file
	totalBytes int64         // of files
	addedBytes int64         // that the store grows by, at most
	doneBytes  int64
}

type rekeyedFile struct {
	path  string
	key   *encryption.Key
	bytes int64
}

// rekey brings all files of a store under the first of cfg.Keys. cfg.FS does not decrypt. The caller has the lock.
func rekey(cfg Config, state keyState) error {
	r := &rekeying{cfg: cfg, sources: state.inUse(), target: cfg.Keys.First(), resumes: len(state.noted) > 0}
	if !r.resumes && state.format.String() == r.target.String() {
		return nil
	}
	if err := r.plan(""); err != nil {
		return err
	}
	if err := r.checkSpace(); err != nil {
		return err
	}
	r.cfg.FS, _ = disk.WithBallast(cfg.FS, cfg.Dir, cfg.Logger)
	cfg.Logger.Info("storage: changing the store's key; the node serves when all files are rewritten",
		slog.String("old", r.sources.String()), slog.String("new", r.target.String()),
		slog.Int("files", len(r.files)), slog.Int64("bytes", r.totalBytes))
	steps := []func() error{r.writeNote, func() error { return r.replaceFormatFile(state.format) }, r.replaceFiles,
		func() error { return r.cfg.FS.Remove(r.path(rekeyingFileName)) }}
	if r.target == nil {
		steps[1], steps[2] = steps[2], steps[1]
	}
	for _, step := range steps {
		if err := errors.Join(step(), syncDirectory(r.cfg.FS, cfg.Dir)); err != nil {
			return fmt.Errorf("%w; the next start continues, and needs the same keys", err)
		}
	}
	cfg.Logger.Info("storage: changed the store's key; this store no longer needs the old one",
		slog.String("key", r.target.String()))
	return nil
}

func (r *rekeying) path(relative string) string { return r.cfg.FS.PathJoin(r.cfg.Dir, relative) }

// plan adds the files in a directory and below it. Its path is relative to the store's, and ends in "/" unless it is "".
func (r *rekeying) plan(dir string) error {
	names, err := r.cfg.FS.List(r.path(dir))
	if err != nil {
		return err
	}
	slices.Sort(names)
	r.dirs = append(r.dirs, r.path(dir))
	for _, name := range names {
		isKept := keptDirs.MatchString(dir + name)
		isData := OwnsName(name) && !encryption.StaysPlain(name) && name != rekeyingFileTemp && dir+name != formatFileName
		if !isKept && !isData {
			continue
		}
		info, err := r.cfg.FS.Stat(r.path(dir + name))
		switch {
		case err != nil: // returned below
		case info.IsDir() && isKept:
			err = r.plan(dir + name + "/")
		case !info.IsDir() && isData && info.Size() > 0:
			err = r.planFile(r.path(dir+name), info, dir != "")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *rekeying) planFile(path string, info vfs.FileInfo, isKept bool) error {
	header, err := encryption.ReadHeader(r.cfg.FS, path)
	if err != nil {
		return err
	}
	f := rekeyedFile{path, header.Key(r.cfg.Keys), info.Size()}
	isPlain := !header.IsEncrypted() && slices.Contains(r.sources, nil)
	switch {
	case f.key != nil || isPlain:
		if f.key.String() == r.target.String() {
			return nil
		}
	case !header.HasBody: // a crash has torn the header of an empty file, which every key reads as such
		f.key = encryption.RandomKey()
	case isKept || (r.resumes && r.target != nil):
		// A kept file may be kept for this very damage. And a change that has begun must end, or nothing could open
		// the store. Open then removes the file if it is obsolete, and otherwise reports the damage. That needs a key:
		// in a plain store, an encrypted WAL would pass for an empty one.
		r.cfg.Logger.Warn("storage: cannot change the key of a file, because its header is corrupt or belongs "+
			"to a key that --store-key-file lacks", slog.String("file", path))
		return nil
	default: // not ErrDamaged: the store may not need this file
		return fmt.Errorf("%s: %v; start the node once with the store's current key as the first line of "+
			"--store-key-file, which removes the file if it is obsolete", path, encryption.ErrHeader)
	}
	r.files = append(r.files, f)
	r.totalBytes += f.bytes
	if f.key == nil {
		r.addedBytes += encryption.HeaderBytes
	}
	if isKept && !disk.HasOneName(info) { // a hard link becomes a copy
		r.addedBytes += f.bytes
	}
	return nil
}

// checkSpace counts the ballast as free, because a full disk deletes it.
func (r *rekeying) checkSpace() error {
	usage, err := r.cfg.FS.GetDiskUsage(r.cfg.Dir)
	if err != nil || usage.TotalBytes == 0 {
		return nil // the file system reports no size
	}
	free, largest := int64(usage.AvailBytes), int64(0)
	if ballast, err := r.cfg.FS.Stat(r.path(disk.BallastFileName)); err == nil {
		free += ballast.Size()
	}
	for _, f := range r.files {
		largest = max(largest, f.bytes)
	}
	if needed := r.addedBytes + largest; free < needed {
		return fmt.Errorf("it needs %s of free disk space, and %s are free; free up space, for example in the "+
			"store's directories %s and %sN, and start the node again", words.Size(uint64(needed)), words.Size(uint64(free)),
			setAsideDir, damagedDirPrefix)
	}
	return nil
}

func (r *rekeying) writeNote() error {
	text := rekeyingNote(append(slices.Clone(r.sources), r.target))
	return r.replace(r.path(rekeyingFileName), nil, strings.NewReader(text))
}

func (r *rekeying) replaceFormatFile(key *encryption.Key) error {
	return r.replaceFile(rekeyedFile{path: r.path(formatFileName), key: key})
}

func (r *rekeying) replaceFiles() error {
	for _, f := range r.files {
		select {
		case <-r.cfg.Stopping:
			return context.Canceled
		default:
		}
		if err := r.replaceFile(f); err != nil {
			return err
		}
		before := r.doneBytes
		r.doneBytes += f.bytes
		if r.doneBytes/rekeyReportBytes > before/rekeyReportBytes {
			r.cfg.Logger.Info("storage: changing the store's key",
				slog.String("done", words.Size(uint64(r.doneBytes))), slog.String("of", words.Size(uint64(r.totalBytes))))
		}
	}
	for _, dir := range r.dirs {
		// An earlier attempt, towards another key, may have left a copy.
		if err := r.cfg.FS.Remove(r.cfg.FS.PathJoin(dir, rekeyingFileTemp)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
		if err := syncDirectory(r.cfg.FS, dir); err != nil {
			return err
		}
	}
	return nil
}

func (r *rekeying) replaceFile(f rekeyedFile) error {
	original, err := encryption.Wrap(r.cfg.FS, f.key).Open(f.path, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	defer original.Close()
	return r.replace(f.path, r.target, original)
}

// replace replaces a file atomically. The caller syncs its directory.
func (r *rekeying) replace(path string, key *encryption.Key, content io.Reader) error {
	fs := r.cfg.FS
	temp := fs.PathJoin(fs.PathDir(path), rekeyingFileTemp)
	if err := writeSyncedFile(encryption.Wrap(fs, key), temp, content); err != nil {
		_ = fs.Remove(temp) // gives a full disk its space back; or else the next start does
		return err
	}
	return fs.Rename(temp, path)
}
