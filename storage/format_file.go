package storage

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The format file is a small text file in the store's folder. It says that this is a
// Kiloraft store, in which format, and whether its creation was completed. Open writes it
// before Pebble creates its files, and again after that. So a directory that has files but
// no format file is foreign, and a store whose format file says "ready" is complete.
const (
	formatFileName   = "KILORAFT"
	formatFileTemp   = "KILORAFT.tmp"
	formatFilePrefix = "kiloraft store, format "
	storeFormat      = 4
	// formatFileBytesMax bounds what is read of a file by this name.
	formatFileBytesMax = 256
)

type storeStatus int

const (
	storeMissing  storeStatus = iota // no directory, or an empty one
	storeCreating                    // Pebble's first files may be incomplete
	storeReady
	storeSetAside // a copy: see set_aside.go
)

var storeStatusWords = [...]string{storeCreating: "creating", storeReady: "ready", storeSetAside: "set aside"}

func formatFileText(status storeStatus) string {
	return fmt.Sprintf("%s%d, %s\n", formatFilePrefix, storeFormat, storeStatusWords[status])
}

// inspectDirectory returns the status of the store in dir. It changes nothing there.
func inspectDirectory(fs vfs.FS, dir string) (storeStatus, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return storeMissing, nil
	}
	if err != nil {
		return storeMissing, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	foreign := ""
	for _, name := range names {
		switch name {
		case formatFileName:
			return readFormatFile(fs, dir)
		case formatFileTemp, "LOCK", "lost+found":
			// A crash between locking the directory and writing the format file leaves the
			// first two. The third belongs to a mounted file system.
		default:
			foreign = name
		}
	}
	if foreign != "" {
		return storeMissing, fmt.Errorf("%w: %s has no file %s but others, among them %s; use an empty directory",
			ErrForeign, dir, formatFileName, foreign)
	}
	return storeMissing, nil
}

func readFormatFile(fs vfs.FS, dir string) (storeStatus, error) {
	f, err := fs.Open(fs.PathJoin(dir, formatFileName))
	if err != nil {
		return storeMissing, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, formatFileBytesMax))
	if err != nil {
		return storeMissing, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	status, err := parseFormatFile(string(b))
	if err != nil {
		return storeMissing, fmt.Errorf("%w (%s)", err, dir)
	}
	return status, nil
}

func parseFormatFile(text string) (storeStatus, error) {
	rest, ok := strings.CutPrefix(text, formatFilePrefix)
	if !ok {
		return storeMissing, fmt.Errorf("%w: its file %s is something else", ErrForeign, formatFileName)
	}
	var format int
	var word string
	if n, _ := fmt.Sscanf(rest, "%d, %s", &format, &word); n >= 1 && format > storeFormat {
		return storeMissing, fmt.Errorf("%w: format %d, this version reads up to %d", ErrNewer, format, storeFormat)
	} else if n >= 1 && 0 < format && format < storeFormat {
		return storeMissing, fmt.Errorf("%w: format %d, this version reads %d", ErrOlder, format, storeFormat)
	}
	for status := storeCreating; status <= storeSetAside; status++ {
		if text == formatFileText(status) {
			return status, nil
		}
	}
	return storeMissing, fmt.Errorf("%w: its file %s is malformed", ErrDamaged, formatFileName)
}

// writeFormatFile replaces the format file atomically and durably.
func writeFormatFile(fs vfs.FS, dir string, status storeStatus) error {
	temp := fs.PathJoin(dir, formatFileTemp)
	f, err := fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(formatFileText(status)))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(temp, fs.PathJoin(dir, formatFileName)); err != nil {
		return err
	}
	return syncDirectory(fs, dir)
}
