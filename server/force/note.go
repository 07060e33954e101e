package force

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

// Note is the path of a file that exists if the member's last start had the flag. Its content is only for people.
//
// Invariant: it is written after the steps are durable, and before the node serves. So a crash never makes a new flag
// look old, and no cluster grows without it.
type Note string

// NoteOf returns the Note beside a store.
func NoteOf(store string) Note { return Note(filepath.Clean(store) + ".forced") }

// Exists is true in doubt.
func (n Note) Exists() bool {
	_, err := os.Stat(string(n))
	return !errors.Is(err, fs.ErrNotExist)
}

// Write creates the file durably.
func (n Note) Write() error {
	if n.Exists() {
		return nil
	}
	return datadir.WriteFile(string(n), []byte("The last start had --force-new-cluster. While this file exists, "+
		"that flag is ignored.\n"))
}

// Remove removes the file durably, if there is one.
func (n Note) Remove() error { return datadir.RemoveFile(string(n)) }

// Advice says why the flag is ignored, and how to make it count.
func (n Note) Advice() string {
	return "--force-new-cluster is ignored because it was also set at the previous start; remove the flag. " +
		"If quorum is permanently lost, keep the flag, delete " + string(n) + " and restart"
}
