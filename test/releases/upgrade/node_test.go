//go:build releases

package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// counter returns a metric without labels.
func counter(n *node, name string) int {
	n.T.Helper()
	value, err := n.Metric("kiloraft_" + name)
	if err != nil {
		n.T.Fatal(err)
	}
	return int(value)
}

// formatFile is the path of the file that has the store's format.
func formatFile(n *node) string { return filepath.Join(n.Store, "KILORAFT") }

func storeFormat(n *node) (format int) {
	n.T.Helper()
	text, err := os.ReadFile(formatFile(n))
	if err == nil {
		_, err = fmt.Sscanf(string(text), "kiloraft store, format %d", &format)
	}
	if err != nil {
		n.T.Fatal(err)
	}
	return format
}

// copyStore returns a copy of the store of a node that is stopped. It leaves out the ballast, which a
// node makes again.
func copyStore(n *node) string {
	n.T.Helper()
	target := filepath.Join(n.T.TempDir(), "store")
	eachFile(n, func(name string, content []byte) error {
		path := filepath.Join(target, name)
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	})
	return target
}

// checksum covers the names and contents of the files of a node that is stopped.
func checksum(n *node) string {
	n.T.Helper()
	sum := sha256.New()
	eachFile(n, func(name string, content []byte) error {
		_, err := fmt.Fprintf(sum, "%s %d %s", name, len(content), content)
		return err
	})
	return string(sum.Sum(nil))
}

func eachFile(n *node, visit func(name string, content []byte) error) {
	n.T.Helper()
	store := os.DirFS(n.Store)
	err := fs.WalkDir(store, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == "BALLAST" {
			return err
		}
		content, err := fs.ReadFile(store, name)
		if err != nil {
			return err
		}
		return visit(name, content)
	})
	if err != nil {
		n.T.Fatal(err)
	}
}
