package disk

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
)

// Pebble keeps its format and its current manifest in the names of empty files, marker.KIND.COUNTER.VALUE. Of each kind
// the marker file with the highest counter is valid. These are the kinds.
const (
	FormatMarker   = "format-version"
	ManifestMarker = "manifest"
)

// SetMarker durably gives a marker of a store that is not open a value.
func SetMarker(fs vfs.FS, dir, kind, value string) error {
	marker, _, err := atomicfs.LocateMarker(fs, dir, kind)
	if err != nil {
		return err
	}
	return errors.Join(marker.Move(value), marker.Close())
}

// NewestManifest returns the manifest with the highest number among the names in dir, or "". isCurrent says that the
// file SYNCED confirms it. Otherwise it may be unfinished, or a newer one may be lost.
func NewestManifest(fs vfs.FS, dir string, names []string) (name string, isCurrent bool, err error) {
	var newest uint64
	for _, name := range names {
		if file, ok := manifestNumber(name); ok {
			newest = max(newest, file)
		}
	}
	synced, err := readSyncedLengths(fs, dir)
	if err != nil || newest == 0 {
		return "", false, err
	}
	return fmt.Sprintf("MANIFEST-%06d", newest), newest == synced.manifest.File, nil
}

// NoteMarkers remembers the valid marker files among names.
func (fs *WALFS) NoteMarkers(names ...string) {
	for _, name := range slices.Sorted(slices.Values(names)) {
		if rest, ok := strings.CutPrefix(name, "marker."); ok {
			kind, _, _ := strings.Cut(rest, ".")
			fs.markers.Store(kind, name)
		}
	}
}

// MissingMarkers returns the names of the valid marker files that were deleted.
func (fs *WALFS) MissingMarkers() (names []string) {
	for kind, name := range fs.markers.Range {
		absent := fs.IsAbsent(name.(string))
		if valid, _ := fs.markers.Load(kind); absent && valid == name { // Pebble deletes one that it has replaced
			names = append(names, name.(string))
		}
	}
	return names
}
