package datadir

import (
	"errors"
	"io/fs"
	"os"
)

// keptBytesMax bounds a file that a Keeper remembers.
const keptBytesMax = 1 << 20

// Keeper remembers the small files beside the store of a running member. The member cannot derive all of them again:
// with a new secret its peers would reject it.
type Keeper struct {
	dir     Dir
	content map[string]string // by path
}

// NewKeeper returns a Keeper that knows no file yet. The store has an identity, so snap/db is the decoy.
func NewKeeper(dir Dir) *Keeper { return &Keeper{dir, map[string]string{}} }

// Restore puts back what was deleted or emptied since an earlier call, and returns the paths. It leaves a directory
// without a store alone, because that was wiped or moved.
func (k *Keeper) Restore() (restored []string, err error) {
	d := k.dir
	for _, path := range []string{d.intentFile(), d.peersFile(), d.Store() + ".pem", d.Database()} {
		content, readErr := readStart(path, keptBytesMax)
		isLost := errors.Is(readErr, fs.ErrNotExist) || (readErr == nil && content == "")
		switch {
		case isLost && k.content[path] != "" && d.hasStore():
			restored, err = append(restored, path), errors.Join(err, WriteFile(path, []byte(k.content[path])))
		case !isLost && readErr == nil && len(content) < keptBytesMax:
			k.content[path] = content
		}
	}
	if _, statErr := os.Lstat(d.WAL()); errors.Is(statErr, fs.ErrNotExist) && d.hasStore() {
		restored, err = append(restored, d.WAL()), errors.Join(err, os.Mkdir(d.WAL(), 0o700))
	}
	return restored, err
}
