package storage

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A store that must not serve again gets a note in its folder: a text file with the reason. Without it a
// supervisor would start the node again and again, and one of the starts might find nobody who knows better.
const (
	condemnedFileName = "CONDEMNED"
	// condemnedBytesMax bounds what is read of the note.
	condemnedBytesMax = 4 << 10
)

// ErrCondemned is returned by Open for a store that Condemn has marked. The error has the reason.
var ErrCondemned = errors.New("the store was taken out of service")

// Condemn makes every later Open refuse the store, and quote reason, which should say what to do. The first
// reason stays. Condemn blocks on the disk. It works on an engine that has failed, too.
func (e *Engine) Condemn(reason string) error {
	fs, path := e.cfg.FS, e.cfg.FS.PathJoin(e.cfg.Dir, condemnedFileName)
	if _, err := fs.Stat(path); err == nil {
		return nil
	}
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write([]byte(reason + "\n")); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), syncDirectory(fs, e.cfg.Dir))
}

// Pardon removes the note of Condemn, if there is one. The engine was opened with Config.AcceptLoss.
func (e *Engine) Pardon() error {
	err := e.cfg.FS.Remove(e.cfg.FS.PathJoin(e.cfg.Dir, condemnedFileName))
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return syncDirectory(e.cfg.FS, e.cfg.Dir)
}

// checkCondemned returns ErrCondemned if the store in dir has a note, even an empty one.
func checkCondemned(fs vfs.FS, dir string) error {
	f, err := fs.Open(fs.PathJoin(dir, condemnedFileName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	defer f.Close()
	reason, err := io.ReadAll(io.LimitReader(f, condemnedBytesMax))
	if err != nil {
		return fmt.Errorf("%w, and its file %s cannot be read: %w", ErrCondemned, condemnedFileName, err)
	}
	return fmt.Errorf("%w at an earlier start: %s", ErrCondemned, strings.TrimSpace(string(reason)))
}
