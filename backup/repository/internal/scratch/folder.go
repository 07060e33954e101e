package scratch

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const folderPrefix = "kiloraft-scratch-"

// A folder is a temporary folder with its lock.
type folder struct{ lock *os.File }

func createFolder(parent string) (folder, error) {
	for {
		path, err := os.MkdirTemp(parent, folderPrefix)
		if err != nil {
			return folder{}, err
		}
		// Until it is locked, another process may take the new folder for an abandoned one.
		f, err := lockFolder(path)
		if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			_ = os.Remove(path)
		}
		return f, err
	}
}

func lockFolder(path string) (folder, error) {
	lock, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return folder{}, err
	}
	if err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		_ = lock.Close()
		return folder{}, err
	}
	return folder{lock}, nil
}

func (f folder) path() string { return f.lock.Name() }

func (f folder) remove() error { return errors.Join(os.RemoveAll(f.path()), f.lock.Close()) }

// removeAbandoned removes the folders of killed processes. Those of other users stay, as they cannot be opened.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent) // createFolder reports a parent that is of no use
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), folderPrefix) {
			continue
		}
		if f, err := lockFolder(filepath.Join(parent, entry.Name())); err == nil {
			_ = f.remove()
		}
	}
}
