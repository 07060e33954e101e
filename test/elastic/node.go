package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/child"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// nodeStopTimeout is the time that the node has to stop before it is killed.
const nodeStopTimeout = 10 * time.Second

// joiningNode is a node that joins the demo's cluster.
type joiningNode struct {
	*subprocess.Process
	dir         string
	began       time.Time
	releasePort func()
}

// startNode starts a node. The caller stops it.
func startNode(endpoints []string) (*joiningNode, error) {
	dir, err := os.MkdirTemp("", "kiloraft-elastic-")
	if err != nil {
		return nil, err
	}
	n := &joiningNode{dir: dir, began: time.Now()}
	if err := n.start(strings.Join(endpoints, ",")); err != nil {
		_ = os.RemoveAll(dir)
		return nil, fmt.Errorf("starting a node: %w", err)
	}
	return n, nil
}

func (n *joiningNode) start(join string) error {
	address, release, err := child.HoldPort()
	if err != nil {
		return err
	}
	// The demo puts its own kiloraft first in PATH. The node stays in the process group of this
	// command, so that the demo can kill both.
	cmd := subprocess.Command(context.Background(), "kiloraft", "start", "--insecure", "--store", filepath.Join(n.dir, "store"), "--listen", address, "--http", "", "--join", join)
	n.releasePort = release
	n.Process, err = subprocess.Start(cmd, filepath.Join(n.dir, "log"))
	return err
}

// stop stops the node and removes its data.
func (n *joiningNode) stop() {
	_ = n.Stop(syscall.SIGTERM, nodeStopTimeout) // the measurement is over
	n.releasePort()
	if err := os.RemoveAll(n.dir); err != nil {
		fmt.Fprintln(os.Stderr, "elastic:", err)
	}
}
