package storage

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/encryption"
)

// All files of a store have the key of its format file. The only exception is a store with the note REKEYING, whose
// change of key was interrupted (rekey.go). The note has the fingerprint of each key that a file may have, one per line.
const (
	rekeyingFileName = "REKEYING"
	// rekeyingBytesMax bounds what is read of the note. It names no more keys than a key file has.
	rekeyingBytesMax = 4 << 10
)

// ErrKey is returned by Open if Config.Keys lacks a key of the store. Nothing is wrong with the store.
var ErrKey = errors.New("the store is encrypted")

// keyState says which keys the files of a store have.
type keyState struct {
	format *encryption.Key // that of the format file
	noted  encryption.Keys // those in REKEYING; empty without the note
}

// inUse returns the keys that files may have.
func (s keyState) inUse() encryption.Keys {
	if len(s.noted) > 0 {
		return s.noted
	}
	return encryption.Keys{s.format}
}

// inspectStore is inspectDirectory for a store that may be encrypted. cfg.FS does not decrypt. It changes nothing.
func inspectStore(cfg Config) (formatFile, keyState, error) {
	keys, err := inspectKeys(cfg)
	if err != nil {
		return noFormatFile, keys, err
	}
	format, err := inspectDirectory(encryption.Wrap(cfg.FS, keys.format), cfg.Dir, cfg.NewestVersion)
	return format, keys, err
}

func inspectKeys(cfg Config) (s keyState, err error) {
	fs, dir := cfg.FS, cfg.Dir
	header, err := encryption.ReadHeader(fs, fs.PathJoin(dir, formatFileName))
	switch {
	case errors.Is(err, iofs.ErrNotExist): // a new store, or a foreign directory
		return keyState{format: cfg.Keys.First()}, nil
	case err != nil:
		return s, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	case header.IsEncrypted() && header.IsNewer():
		return s, fmt.Errorf("%w: %s is encrypted in a format that this binary does not know", ErrNewer, dir)
	case header.IsEncrypted() && header.IsCorrupt(cfg.Keys):
		return s, fmt.Errorf("%w: %s: the encryption header of its file %s is corrupt", ErrDamaged, dir, formatFileName)
	}
	noteDir := dir
	if cfg.SetAside { // the copy is part of its store's change of key
		noteDir = fs.PathJoin(dir, "..", "..")
	}
	noted, err := readRekeyingNote(fs, noteDir)
	switch {
	case err != nil:
		return s, fmt.Errorf("%w: %s: %w", ErrUnusable, dir, err)
	case len(noted) > 0 && cfg.KeepKey:
		return s, fmt.Errorf("%w, and a change of its key was interrupted; start the node with --store-key-file to "+
			"finish that, stop it, and repeat this command", ErrKey)
	}
	for _, fingerprint := range noted {
		key, found := cfg.Keys.Find(fingerprint)
		if !found {
			return s, fmt.Errorf("%w, and a change of its key (%s) was interrupted. To finish it, %s", ErrKey,
				strings.Join(noted, ", "), missingKeyAdvice(cfg.Keys, fingerprint))
		}
		s.noted = append(s.noted, key)
	}
	var found bool
	if s.format, found = cfg.Keys.Find(header.Fingerprint()); !found {
		return s, fmt.Errorf("%w; %s", ErrKey, missingKeyAdvice(cfg.Keys, header.Fingerprint()))
	}
	return s, nil
}

// CheckKeys returns the error that wraps ErrKey if Open would refuse the keys for the store in dir, and otherwise nil.
// The store may be missing or in use.
func CheckKeys(dir string, keys encryption.Keys) error {
	if _, err := inspectKeys(Config{Dir: dir, FS: vfs.Default, Keys: keys}); errors.Is(err, ErrKey) {
		return fmt.Errorf("store %s: %w", dir, err)
	}
	return nil
}

func missingKeyAdvice(keys encryption.Keys, fingerprint string) string {
	if len(keys) == 0 {
		return "set --store-key-file to a file that has the key with the fingerprint " + fingerprint
	}
	return fmt.Sprintf("add the key with the fingerprint %s to --store-key-file, which has only %s", fingerprint, keys)
}

// readRekeyingNote returns the fingerprints in the note, or none if there is no note.
func readRekeyingNote(fs vfs.FS, dir string) ([]string, error) {
	f, err := fs.Open(fs.PathJoin(dir, rekeyingFileName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, rekeyingBytesMax))
	fingerprints := strings.Fields(string(text))
	if err == nil && len(fingerprints) == 0 {
		err = errors.New("its file " + rekeyingFileName + " names no key")
	}
	return fingerprints, err
}

// rekeyingNote returns the text of the note that names some keys.
func rekeyingNote(keys encryption.Keys) string {
	var fingerprints []string
	for _, key := range keys {
		fingerprints = append(fingerprints, key.String()+"\n")
	}
	slices.Sort(fingerprints)
	return strings.Join(slices.Compact(fingerprints), "")
}

// KeyFingerprint returns the fingerprint of the key that the store is encrypted with, or "" if it is plain.
func (e *Engine) KeyFingerprint() string {
	if e.key == nil {
		return ""
	}
	return e.key.String()
}
