package audit

// The log has up to four files, each of at most fileBytesMax:
//
//	FILE              the newest events
//	FILE.old          those before
//	FILE.changes      the changes of the files that rotation has dropped
//	FILE.changes.old  those before
//
// Libraries that rotate files drop the oldest one whole. With them a flood of refusals would erase what its author has changed.

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

const (
	fileBytesMax = 32 << 20
	fileMode     = 0o600
)

// file appends lines to a path, also after another program has renamed, removed or truncated the file. It is not safe for
// concurrent use.
type file struct {
	path     string
	bytesMax int64
	changes  *file // takes the changes of a dropped file; nil: they are dropped with it

	open *os.File    // nil: the next append opens the path
	info fs.FileInfo // of open
}

// openFile opens the log's file, or creates it.
func openFile(path string, bytesMax int64) (*file, error) {
	f := &file{path: path, bytesMax: bytesMax}
	if err := f.reopen(); err != nil {
		return nil, err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil && f.regular() {
		f.path = target // rotation must not rename the link
	}
	f.changes = &file{path: f.path + ".changes", bytesMax: bytesMax}
	return f, nil
}

// regular is false for a pipe or a terminal, which is neither rotated nor synced.
func (f *file) regular() bool { return f.info.Mode().IsRegular() }

func (f *file) reopen() error {
	f.close()
	// Without O_NONBLOCK, opening a named pipe waits for its reader.
	open, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, fileMode)
	if err != nil {
		return err
	}
	if f.info, err = open.Stat(); err != nil {
		_ = open.Close()
		return err
	}
	f.open = open
	if f.regular() && f.info.Mode().Perm() != fileMode {
		_ = open.Chmod(fileMode) // fails if the file is another user's, who then decides
	}
	return nil
}

func (f *file) close() {
	if f.open != nil {
		_ = f.open.Close() // sync has reported what matters
		f.open = nil
	}
}

// append writes whole lines, or nothing.
func (f *file) append(lines []byte) error {
	if now, err := os.Stat(f.path); err == nil && f.open != nil && os.SameFile(now, f.info) {
		f.info = now
	} else if err := f.reopen(); err != nil {
		return err
	}
	if f.regular() && f.info.Size() > 0 && f.info.Size()+int64(len(lines)) > f.bytesMax {
		if err := f.rotate(); err != nil {
			return err
		}
	}
	n, err := f.open.Write(lines)
	if err != nil && n > 0 && f.regular() {
		_ = f.open.Truncate(f.info.Size()) // half a line would spoil the next one too
	}
	return err
}

// sync makes what was appended durable.
func (f *file) sync() error {
	if f.open == nil || !f.regular() {
		return nil
	}
	return f.open.Sync()
}

func (f *file) rotate() error {
	old := f.path + ".old"
	if f.changes != nil {
		if err := f.changes.keepChangesOf(old); err != nil {
			return err
		}
	}
	if err := os.Rename(f.path, old); err != nil {
		return err
	}
	return f.reopen()
}

// changeMark matches the lines of changes and compactions. It cannot match a caller's text, whose quotes are escaped.
var changeMark = regexp.MustCompile(`^\{"time":"[^"]*","kind":"(` + string(Change+"|"+Compaction) + `)"`)

// keepChangesOf appends the changes in another file, and removes that.
func (f *file) keepChangesOf(path string) error {
	dropped, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer dropped.Close()
	defer f.close()
	var changes []byte
	for lines := bufio.NewReader(dropped); err == nil; {
		var l []byte
		if l, err = lines.ReadBytes('\n'); err == nil && changeMark.Match(l) {
			changes = append(changes, l...)
		}
	}
	if err != io.EOF {
		return err
	}
	if len(changes) > 0 {
		if err := errors.Join(f.append(changes), f.sync()); err != nil {
			return err
		}
	}
	return os.Remove(path)
}
