package format1

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	formatFileName = "KILORAFT"
	formatFileTemp = "KILORAFT.tmp"
)

// stage is the text of a format file.
type stage string

// The stages of moving name format 2, which no release has. So f564b88 refuses them as newer, and 6e50a5b
// and storage.Open as older.
const (
	stageOther     stage = ""
	stageOld       stage = "kiloraft store, format 1, ready\n"
	stageOldEmpty  stage = "kiloraft store, format 1, creating\n" // its first start ended before it had any record
	stageMovingOut stage = "kiloraft store, format 2, converting from format 1: moving the old files out\n"
	stageMovingIn  stage = "kiloraft store, format 2, converting from format 1: moving the new files in\n"
	stageConverted stage = "kiloraft store, format 4, ready\n"
)

// readStage returns stageOther for every store that needs no conversion, and for a format file that cannot be
// read. storage.Open explains what is wrong with that.
func (c *conversion) readStage() stage {
	f, err := c.FS.Open(c.FS.PathJoin(c.Dir, formatFileName))
	if err != nil {
		return stageOther
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 256))
	if s := stage(text); err == nil && (s == stageOld || s == stageOldEmpty || s == stageMovingOut || s == stageMovingIn) {
		return s
	}
	return stageOther
}

// writeStage replaces the format file of a folder atomically and durably.
func (c *conversion) writeStage(dir string, s stage) error {
	temp := c.FS.PathJoin(dir, formatFileTemp)
	f, err := c.FS.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write([]byte(s)); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := c.FS.Rename(temp, c.FS.PathJoin(dir, formatFileName)); err != nil {
		return err
	}
	return c.syncDir(dir)
}

func (c *conversion) syncDir(dir string) error {
	d, err := c.FS.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
