//go:build releases

package upgrade

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// node is a store with its addresses, on which any binary can be started.
type node struct {
	*process             // of the last start
	t                    *testing.T
	store, address, http string
	flags                []string
}

func newNode(t *testing.T, flags ...string) *node {
	return &node{t: t, store: filepath.Join(t.TempDir(), "store"), address: porttest.Reserve(t), http: porttest.Reserve(t), flags: flags}
}

func (n *node) start(binary string) *node {
	n.t.Helper()
	args := append([]string{"start", "--insecure", "--store", n.store, "--listen", n.address, "--http", n.http, "--memory", "64MiB"}, n.flags...)
	n.process = startProcess(n.t, subprocess.Command(n.t.Context(), binary, args...))
	return n
}

// restart replaces the node's binary as an operator does.
func (n *node) restart(binary string) {
	n.t.Helper()
	n.stop()
	n.start(binary).awaitReady()
}

func (n *node) awaitReady() {
	n.t.Helper()
	releasetest.Eventually(n.t, func() error {
		if !n.Running() {
			n.t.Fatalf("the node at %s has ended", n.address)
		}
		_, err := n.get("/readyz")
		return err
	})
}

var httpClient = &http.Client{Timeout: releasetest.Patience, Transport: &http.Transport{DisableKeepAlives: true}}

// get returns an error unless the status is 200.
func (n *node) get(path string) (string, error) {
	r, err := httpClient.Get("http://" + n.http + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of the node at %s: %s: %s", path, n.address, r.Status, body)
	}
	return string(body), err
}

// counter returns a metric without labels.
func (n *node) counter(name string) int {
	n.t.Helper()
	all, err := n.get("/metrics")
	if err != nil {
		n.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(all, "\nkiloraft_"+name+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	if err != nil {
		n.t.Fatalf("the metric %s: %v", name, err)
	}
	return int(value)
}

// formatFile is the path of the file that has the store's format.
func (n *node) formatFile() string { return filepath.Join(n.store, "KILORAFT") }

func (n *node) storeFormat() (format int) {
	n.t.Helper()
	text, err := os.ReadFile(n.formatFile())
	if err == nil {
		_, err = fmt.Sscanf(string(text), "kiloraft store, format %d", &format)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return format
}

// copyStore returns a copy of the store of a node that is stopped. It leaves out the ballast, which a
// node makes again.
func (n *node) copyStore() string {
	n.t.Helper()
	target := filepath.Join(n.t.TempDir(), "store")
	n.eachFile(func(name string, content []byte) error {
		path := filepath.Join(target, name)
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	})
	return target
}

// checksum covers the names and contents of the files of a node that is stopped.
func (n *node) checksum() string {
	n.t.Helper()
	sum := sha256.New()
	n.eachFile(func(name string, content []byte) error {
		_, err := fmt.Fprintf(sum, "%s %d %s", name, len(content), content)
		return err
	})
	return string(sum.Sum(nil))
}

func (n *node) eachFile(visit func(name string, content []byte) error) {
	n.t.Helper()
	store := os.DirFS(n.store)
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
		n.t.Fatal(err)
	}
}
