package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// copyStore copies the store of a node that runs, as a snapshot of its disk would.
func (c *cluster) copyStore(p *process, name string) string {
	c.t.Helper()
	c.must(p.Process().Signal(syscall.SIGSTOP))
	time.Sleep(100 * time.Millisecond) // system calls that are under way end
	image := c.copyStoppedStore(p, name)
	c.must(p.Process().Signal(syscall.SIGCONT))
	return image
}

// copyStoppedStore copies a store that does not change meanwhile into the cluster's folder.
func (c *cluster) copyStoppedStore(p *process, name string) string {
	c.t.Helper()
	image := filepath.Join(c.Dir, name)
	c.must(os.CopyFS(image, os.DirFS(p.Store)))
	return image
}

func (c *cluster) goBack(p *process, image string) {
	c.t.Helper()
	p.Kill()
	c.must(os.RemoveAll(p.Store))
	c.must(os.Rename(image, p.Store))
}

func (c *cluster) awaitDoctor(texts ...string) {
	c.t.Helper()
	c.waitFor(30*time.Second, fmt.Sprintf("doctor says %q", texts), func() bool {
		said := c.run("doctor", "-o", "json").Stdout
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(said, text) })
	})
}

func TestOutdatedStoresStayRefused(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	p := c.Nodes[2]
	id := c.nodeID(p)

	// The cluster is idle, so the copy lacks nothing, and it has the higher incarnation.
	copied, address := c.copyStore(p, "copy"), freePorts(t, 1)[0]
	for range 3 {
		expectFailure(t, run(t, "", "start", "--insecure", "--http", "", "--store", copied, "--listen", address), 1, "copy", p.Address, "--join")
	}
	c.awaitDoctor("copy of its store", p.Address, address)
	if n := c.node(id); !n.Live || n.Address != p.Address {
		t.Fatalf("the node is %+v", n)
	}

	image := c.copyStore(p, "image")
	c.putKeys(4)
	c.waitReplicated(4)
	c.goBack(p, image)
	for range 2 {
		expectFailure(t, run(t, "", p.Args()...), 1, "went back in time", "--join", fmt.Sprint("kiloraft node decommission ", id))
	}
	c.awaitDoctor("was rolled back")
	c.mustHaveKeys(4)

	// The other stores remember that across their restarts, until an operator accepts the loss.
	c.signalAll(syscall.SIGTERM)
	c.must(os.Remove(filepath.Join(p.Store, "CONDEMNED")))
	c.startAll()
	p.waitExit()
	c.signalAll(syscall.SIGTERM)
	expectFailure(t, run(t, "", "debug", "accept-loss", "--store", p.Store), 1, "not confirmed")
	if o := run(t, "", "debug", "accept-loss", "--store", p.Store, "--yes"); o.Code != 0 {
		t.Fatalf("%+v", o)
	}
	c.startAll()
	c.waitHealthy()
	c.mustHaveKeys(4)
}
