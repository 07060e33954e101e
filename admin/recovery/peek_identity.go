package recovery

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// PeekIdentity returns the cluster and node of a store that AcceptLoss would open, and changes none of its files.
//
// The identity is a key in the store, and a damaged store opens only once its logs are cut. So it opens a temporary
// copy, which has the logs and only symbolic links to the tables.
func PeekIdentity(dir string, keys ...*encryption.Key) (id storage.Identity, err error) {
	temporary, err := os.MkdirTemp("", "kiloraft-identity-")
	if err != nil {
		return id, err
	}
	defer os.RemoveAll(temporary)
	if err := mirrorStore(dir, temporary); err != nil {
		return id, fmt.Errorf("store %s: %w", dir, err)
	}
	o, err := openOffline(storage.Config{Dir: temporary, AcceptLoss: true, Keys: keys})
	if err != nil {
		return id, errors.New(strings.ReplaceAll(err.Error(), temporary, dir))
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	return o.Identity()
}

func mirrorStore(source, target string) error {
	source, err := filepath.Abs(source)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(source)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		original, mirrored := filepath.Join(source, entry.Name()), filepath.Join(target, entry.Name())
		switch extension := filepath.Ext(entry.Name()); {
		case entry.IsDir(), entry.Name() == "BALLAST": // these have no data of the store, and may be large
		case extension == ".sst", extension == ".blob": // Pebble never changes these
			err = os.Symlink(original, mirrored)
		default:
			err = copyStoreFile(original, mirrored)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyStoreFile(source, target string) error {
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
