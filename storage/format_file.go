package storage

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// The format file is a small text file in the store's folder. It says that this is a
// Kiloraft store, in which format, and whether its creation was completed. Open writes it
// before Pebble creates its files, and again after that. So a directory that has files but
// no format file is foreign, and a store whose format file says "ready" is complete.
const (
	formatFileName   = "KILORAFT"
	formatFileTemp   = "KILORAFT.tmp"
	formatFilePrefix = "kiloraft store, format "
	// formatFileBytesMax bounds what is read of a file by this name.
	formatFileBytesMax = 256
)

// storeFormat returns the number in the format file of a store whose minimum cluster version is v.
func storeFormat(v clusterversion.Version) int64 { return formatsBeforeVersions + int64(v) }

// formatsBeforeVersions is the number of store formats that are older than cluster version 1.
const formatsBeforeVersions = 3

// formatFile is the content of a format file.
type formatFile struct {
	status  storeStatus
	minimum clusterversion.Version
}

// noFormatFile stands for a store that does not exist yet.
var noFormatFile = formatFile{storeMissing, clusterversion.V1}

type storeStatus int

const (
	storeMissing  storeStatus = iota // no directory, or an empty one
	storeCreating                    // Pebble's first files may be incomplete
	storeReady
	storeSetAside // a copy: see set_aside.go
)

var storeStatusWords = [...]string{storeCreating: "creating", storeReady: "ready", storeSetAside: "set aside"}

func (f formatFile) text() string {
	return fmt.Sprintf("%s%d, %s\n", formatFilePrefix, storeFormat(f.minimum), storeStatusWords[f.status])
}

// inspectDirectory returns the format file of the store in dir, for a binary whose newest cluster version
// is newest. It changes nothing there.
func inspectDirectory(fs vfs.FS, dir string, newest clusterversion.Version) (formatFile, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return noFormatFile, nil
	}
	if err != nil {
		return noFormatFile, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	foreign := ""
	for _, name := range names {
		switch name {
		case formatFileName:
			return readFormatFile(fs, dir, newest)
		case formatFileTemp, "LOCK", "lost+found":
			// A crash between locking the directory and writing the format file leaves the
			// first two. The third belongs to a mounted file system.
		default:
			foreign = name
		}
	}
	if foreign != "" {
		return noFormatFile, fmt.Errorf("%w: %s has no file %s but others, among them %s; use an empty directory",
			ErrForeign, dir, formatFileName, foreign)
	}
	return noFormatFile, nil
}

func readFormatFile(fs vfs.FS, dir string, newest clusterversion.Version) (formatFile, error) {
	f, err := fs.Open(fs.PathJoin(dir, formatFileName))
	if err != nil {
		return noFormatFile, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, formatFileBytesMax))
	if err != nil {
		return noFormatFile, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	}
	content, err := parseFormatFile(string(b), newest)
	if err != nil {
		return noFormatFile, fmt.Errorf("%w (%s)", err, dir)
	}
	return content, nil
}

func parseFormatFile(text string, newest clusterversion.Version) (formatFile, error) {
	rest, ok := strings.CutPrefix(text, formatFilePrefix)
	if !ok {
		return noFormatFile, fmt.Errorf("%w: its file %s is something else", ErrForeign, formatFileName)
	}
	var format int64
	_, _ = fmt.Sscanf(rest, "%d", &format) // without a number it stays 0
	switch {
	case format > storeFormat(newest):
		return noFormatFile, fmt.Errorf("%w: format %d is of cluster version %d, and this binary supports cluster versions up to %s; start the newer binary: a finalized upgrade has no way back",
			ErrNewer, format, format-formatsBeforeVersions, newest.Describe())
	case 0 < format && format <= formatsBeforeVersions:
		return noFormatFile, fmt.Errorf("%w: format %d, this version reads %d to %d", ErrOlder, format, storeFormat(clusterversion.V1), storeFormat(newest))
	}
	minimum := clusterversion.Version(format - formatsBeforeVersions)
	if _, known := clusterversion.Lookup(minimum); known {
		for status := storeCreating; status <= storeSetAside; status++ {
			if f := (formatFile{status, minimum}); text == f.text() {
				return f, nil
			}
		}
	}
	return noFormatFile, fmt.Errorf("%w: its file %s is malformed", ErrDamaged, formatFileName)
}

// writeFormatFile replaces the format file atomically and durably.
func writeFormatFile(fs vfs.FS, dir string, content formatFile) error {
	temp := fs.PathJoin(dir, formatFileTemp)
	if err := writeSyncedFile(fs, temp, strings.NewReader(content.text())); err != nil {
		return err
	}
	if err := fs.Rename(temp, fs.PathJoin(dir, formatFileName)); err != nil {
		return err
	}
	return syncDirectory(fs, dir)
}

// writeSyncedFile creates a file and syncs it. The caller syncs its folder.
func writeSyncedFile(fs vfs.FS, path string, content io.Reader) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, content); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
