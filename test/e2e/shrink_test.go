package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestShrinkToOneNodeAndGrow removes a live node and then the founder, kills the last one, and adds two others.
func TestShrinkToOneNodeAndGrow(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.putKeys(8)
	awaitMayFail := func(what string) {
		t.Helper()
		c.waitFor(time.Minute, "a healthy cluster in which may fail: "+what, func() bool {
			out := c.run("status").Stdout
			return strings.HasPrefix(out, "healthy") && strings.Contains(out, "may fail  "+what+"\n")
		})
	}
	awaitMayFail("any 1 node")
	for range 2 {
		leaving := c.Nodes[0]
		id := fmt.Sprint(c.nodeID(leaving))
		expectFailure(t, c.run("node", "decommission", id), 1, "--shrink")
		c.mustRun(nil, "node", "decommission", id, "--shrink", "--timeout", "1m")
		leaving.Kill()
		c.Nodes = c.Nodes[1:]
		c.mustRun(nil, "node", "decommission", id, "--shrink")
		awaitMayFail("nothing: the next node failure can cause an outage")
	}
	last := c.Nodes[0]
	expectFailure(t, c.run("node", "decommission", fmt.Sprint(c.nodeID(last)), "--shrink"), 1, "last voter")
	last.Kill()
	last.start()
	awaitMayFail("nothing: the next node failure can cause an outage")
	c.mustHaveKeys(8)

	c.Dir = t.TempDir() // the numbers of the stores are used again
	for range 2 {
		c.addNode("--insecure").start()
	}
	awaitMayFail("any 1 node")
}
