package history

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// cache is the folder with all that has been made from one commit.
type cache struct {
	root   string // of the repository
	commit string // the whole hash
	dir    string
}

// cacheOf asks git for the commit even if the cache is full, so that a checkout without history
// fails in the same way on every run.
func cacheOf(commit string) (cache, error) {
	root, err := Root()
	if err != nil {
		return cache{}, err
	}
	out, err := run(root, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}")
	if err != nil {
		return cache{}, fmt.Errorf("commit %s is not in the git history of %s; clone the repository whole, or run `git fetch --unshallow`: %w", commit, root, err)
	}
	hash := strings.TrimSpace(string(out))
	return cache{root: root, commit: hash, dir: filepath.Join(root, "bin", "history", hash[:12])}, nil
}

func (c cache) source() (string, error) {
	return c.entry("source", func(path string) error {
		if _, err := run(c.root, "git", "archive", "--output", path+".tar", c.commit); err != nil {
			return err
		}
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
		_, err := run(path, "tar", "-xf", path+".tar")
		return err
	})
}

// entry returns the path of a file or folder of the cache. If there is none, create writes it at the
// path that it is given, and may leave other files beside it.
func (c cache) entry(name string, create func(path string) error) (string, error) {
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(c.dir, name)
	lock, err := lockFile(path + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	scratch, err := os.MkdirTemp(c.dir, name+".making-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)
	if err := create(filepath.Join(scratch, name)); err != nil {
		return "", fmt.Errorf("make %s of commit %.7s: %w", name, c.commit, err)
	}
	return path, os.Rename(filepath.Join(scratch, name), path)
}

// lockFile returns a file that is locked until it is closed.
func lockFile(path string) (*os.File, error) {
	lock, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return lock, nil
}
