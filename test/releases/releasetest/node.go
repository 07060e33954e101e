package releasetest

import (
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// Node is a store with its addresses, on which any binary can be started. Its methods fail the test.
type Node struct {
	localcluster.Node
	T *testing.T
}

// NewNode returns a node with little memory that is not started.
func NewNode(t *testing.T, flags ...string) *Node {
	return &Node{localcluster.Node{Store: filepath.Join(t.TempDir(), "store"), Address: porttest.Reserve(t), HTTP: porttest.Reserve(t),
		Flags: append(flags, "--memory", "64MiB")}, t}
}

// Start starts a binary on the store, with a log of its own. The flags are for this start alone.
func (n *Node) Start(binary string, flags ...string) *Node {
	n.T.Helper()
	n.LogFile = filepath.Join(n.T.TempDir(), "log")
	if err := n.Node.Start(binary, append(flags, "--insecure")...); err != nil {
		n.T.Fatal(err)
	}
	n.Node.Process().EndWithTest(n.T)
	return n
}

// Process returns the process of the last start.
func (n *Node) Process() *Process { return &Process{n.Node.Process(), n.T} }

// Stop and Kill are those of Process.
func (n *Node) Stop() { n.Process().Stop() }
func (n *Node) Kill() { n.Process().Kill() }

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
		if err := n.ExitError(); err != nil {
			n.T.Fatal(err)
		}
		_, err := n.Get("/readyz")
		return err
	})
}
