package format1

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"regexp"
)

// storeFile matches the files of Pebble, and the folder of snapshots that were being received. Whatever else is in
// the store's folder stays there: the lock, lost+found, and the operator's own files.
var storeFile = regexp.MustCompile(`^(\d+\.(sst|log|blob)|(MANIFEST|OPTIONS)-\d+|marker\..+|CURRENT|.+\.dbtmp|incoming)$`)

// swap carries out steps 2 and 3, from a stage on.
func (c *conversion) swap(from stage) error {
	// A process that was killed may have written the stage without syncing it.
	if err := c.syncDir(c.Dir); err != nil {
		return err
	}
	if from == stageMovingOut {
		if err := c.moveOut(); err != nil {
			return err
		}
	}
	return c.moveIn()
}

func (c *conversion) moveOut() error {
	if _, err := c.FS.Stat(c.staging); err != nil {
		return fmt.Errorf("the converted store is missing: %w", err)
	}
	if err := c.FS.MkdirAll(c.kept, 0o700); err != nil {
		return err
	}
	if err := c.syncDir(c.Dir); err != nil {
		return err
	}
	// No binary may start on the kept store before it is whole.
	if err := c.writeStage(c.kept, stageMovingOut); err != nil {
		return err
	}
	if err := c.moveStoreFiles(c.Dir, c.kept); err != nil {
		return err
	}
	if err := c.writeStage(c.kept, stageOld); err != nil {
		return err
	}
	return c.writeStage(c.Dir, stageMovingIn)
}

func (c *conversion) moveIn() error {
	if _, err := c.FS.Stat(c.staging); !errors.Is(err, iofs.ErrNotExist) {
		if err := c.moveStoreFiles(c.staging, c.Dir); err != nil {
			return err
		}
		if err := c.FS.RemoveAll(c.staging); err != nil {
			return err
		}
	}
	if err := c.syncDir(c.Dir); err != nil {
		return err
	}
	return c.writeStage(c.Dir, stageConverted)
}

// moveStoreFiles moves a store's files durably. The target is synced first: a crash may leave a file
// in both folders, but not in neither.
func (c *conversion) moveStoreFiles(source, target string) error {
	names, err := c.storeFiles(source)
	if err != nil {
		return err
	}
	for _, name := range names {
		from, to := c.FS.PathJoin(source, name), c.FS.PathJoin(target, name)
		// A rename to another link of the same file would leave both.
		if _, err = c.FS.Stat(to); err == nil {
			err = c.FS.RemoveAll(from)
		} else if errors.Is(err, iofs.ErrNotExist) {
			err = c.FS.Rename(from, to)
		}
		if err != nil {
			return err
		}
	}
	if err := c.syncDir(target); err != nil {
		return err
	}
	return c.syncDir(source)
}

func (c *conversion) storeFiles(dir string) (files []string, err error) {
	names, err := c.FS.List(dir)
	for _, name := range names {
		if storeFile.MatchString(name) {
			files = append(files, name)
		}
	}
	return files, err
}
