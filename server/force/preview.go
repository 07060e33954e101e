package force

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// Preview calls look with what Inspect finds in a store, which may be in use or missing. Opening a store writes to it,
// so Preview opens a temporary copy.
func Preview(store string, keys encryption.Keys, flags *member.Config, look func(*Survivor)) error {
	dir, err := os.MkdirTemp("", "kiloraft-check-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := copyStore(store, dir); err != nil {
		return err
	}
	environment := prod.New()
	defer environment.Close()
	e, err := storage.Open(storage.Config{Dir: dir, Keys: keys, KeepKey: true, Logger: slog.New(slog.DiscardHandler),
		Fatal: func(error) {}})
	if err != nil {
		return err
	}
	defer e.Close()
	s, err := Inspect(e, environment, flags)
	if err == nil {
		look(s)
	}
	return err
}

// copyStore only links to the tables, which never change. It keeps the hard link between the two names of the record
// of syncs, which sort next to each other. Without it damage would pass for the end of a copy.
func copyStore(source, target string) error {
	source, err := filepath.Abs(source)
	files, listErr := os.ReadDir(source)
	if !errors.Is(listErr, os.ErrNotExist) {
		err = errors.Join(err, listErr)
	}
	var previous os.FileInfo
	for _, f := range slices.Backward(files) { // the record of syncs before the logs, which may grow
		original, copied := filepath.Join(source, f.Name()), filepath.Join(target, f.Name())
		info, _ := f.Info() // if the file is gone, so is its link
		switch kind := filepath.Ext(original); {
		case err != nil || f.IsDir() || f.Name() == "BALLAST":
		case kind == ".sst" || kind == ".blob":
			err = os.Symlink(original, copied)
		case os.SameFile(info, previous):
			second := filepath.Join(target, previous.Name())
			if err = datadir.Link(second, copied); err != nil {
				err = os.Rename(second, copied) // a store without the second name does not pass for a copy either
			}
		default:
			err, previous = copyFile(original, copied), info
		}
	}
	return err
}

func copyFile(source, target string) error {
	r, err := os.Open(source)
	if err != nil {
		return err
	}
	defer r.Close()
	w, err := os.Create(target)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, w.Close())
}
