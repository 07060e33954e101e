package storekey

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

// Read returns the keys in a file, or none if path is "". It reads the file once, so that may be a pipe. It
// refuses a file inside dataDir, because each copy of the data would have the key.
func Read(ctx context.Context, path, dataDir string) (encryption.Keys, error) {
	if path == "" {
		return nil, nil
	}
	if isInside(path, dataDir) {
		return nil, fmt.Errorf("--store-key-file: %s is inside %s, so anyone with a copy of the data would "+
			"have the key; move it to another disk", path, dataDir)
	}
	content, err := readUntilCanceled(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("--store-key-file: %w", err)
	}
	keys, err := encryption.ParseKeys(content)
	if err != nil {
		return nil, fmt.Errorf("--store-key-file: %s: %w", path, err)
	}
	return keys, nil
}

// readUntilCanceled does not wait beyond ctx for a pipe whose writer is missing.
func readUntilCanceled(ctx context.Context, path string) ([]byte, error) {
	var content []byte
	done := make(chan error, 1)
	go func() {
		f, err := os.Open(path)
		if err == nil {
			content, err = input.ReadAll(f)
			_ = f.Close() // it was only read
		}
		done <- err
	}()
	select {
	case err := <-done:
		return content, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// isInside reports whether the content of a file lies below a directory. A link from there to elsewhere does not count.
func isInside(path, dir string) bool {
	dirInfo, dirErr := os.Stat(dir)
	path, err := filepath.Abs(path)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	for ; err == nil && dirErr == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(filepath.Dir(path)); err == nil && os.SameFile(info, dirInfo) {
			return true
		}
	}
	return false
}
