package releasetest

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// Node is a store with its addresses, on which any binary can be started.
type Node struct {
	*Process             // of the last start
	T                    *testing.T
	Store, Address, HTTP string
	Flags                []string // of every start
}

// NewNode returns a node with little memory that is not started.
func NewNode(t *testing.T, flags ...string) *Node {
	return &Node{T: t, Store: filepath.Join(t.TempDir(), "store"), Address: porttest.Reserve(t), HTTP: porttest.Reserve(t), Flags: append(flags, "--memory", "64MiB")}
}

// Start starts a binary on the store. The flags are for this start alone.
func (n *Node) Start(binary string, flags ...string) *Node {
	n.T.Helper()
	args := slices.Concat([]string{"start", "--insecure", "--store", n.Store, "--listen", n.Address, "--http", n.HTTP}, n.Flags, flags)
	n.Process = StartProcess(n.T, subprocess.Command(n.T.Context(), binary, args...))
	return n
}

// Restart replaces the node's binary as an operator does.
func (n *Node) Restart(binary string) {
	n.T.Helper()
	n.Stop()
	n.Start(binary).AwaitReady()
}

// AwaitReady waits until /readyz succeeds.
func (n *Node) AwaitReady() {
	n.T.Helper()
	Eventually(n.T, func() error {
		if !n.Running() {
			n.T.Fatalf("the node at %s has ended", n.Address)
		}
		_, err := n.Get("/readyz")
		return err
	})
}

var httpClient = &http.Client{Timeout: Patience, Transport: &http.Transport{DisableKeepAlives: true}}

// Get returns an error unless the status is 200.
func (n *Node) Get(path string) (string, error) {
	r, err := httpClient.Get("http://" + n.HTTP + path)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of the node at %s: %s: %s", path, n.Address, r.Status, body)
	}
	return string(body), err
}
