package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestJoinsThatCannotSucceed starts nodes that find no cluster, or the wrong one. Those with an empty
// store wait, and say for what. No cluster changes.
func TestJoinsThatCannotSucceed(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, other := startCluster(t, 1, 1), startCluster(t, 1, 1)
	for name, start := range map[string]struct {
		flags []string
		log   string
	}{
		"nothing listens at the address":               {[]string{"--join", freePorts(t, 1)[0]}, "a response from"},
		"another program listens at the address":       {[]string{"--join", startMailServer(t)}, "a response from"},
		"the advertised address leads nowhere":         {[]string{"--join", c.Nodes[0].Address, "--advertise", freePorts(t, 1)[0]}, "cannot reach the new node"},
		"the advertised address leads to another node": {[]string{"--join", c.Nodes[0].Address, "--advertise", other.Nodes[0].Address}, "reaches another process"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProcess(t, name, filepath.Join(t.TempDir(), "store"), freePorts(t, 2), append(start.flags, "--insecure")...)
			p.start()
			defer p.Kill()
			p.waitLog(start.log)
			expectFailure(t, run(t, p.Address, "kv", "get", "x", "--timeout", "1s"), 1, "belongs to no cluster yet")
		})
	}
	t.Run("the store belongs to another cluster", func(t *testing.T) {
		other.Nodes[0].Kill()
		foreign := c.copyStoppedStore(other.Nodes[0], "foreign")
		other.Nodes[0].start()
		self := freePorts(t, 1)[0]
		o := run(t, "", "start", "--insecure", "--http", "", "--store", foreign, "--listen", self, "--join", self+","+c.Nodes[0].Address)
		expectFailure(t, o, 1, "foreign", "belongs to cluster", "another --store")
	})
	if nodes := c.nodeList(); len(nodes) != 1 {
		t.Errorf("nodes are %+v", nodes)
	}
	c.waitHealthy()
	other.waitHealthy()
}

// TestInitCreatesOneCluster runs `kiloraft init` against nodes in several states.
func TestInitCreatesOneCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 1, 1)
	expectFailure(t, run(t, "", "init", "--endpoints", c.Nodes[0].Address), 1, "already")
	p := c.addNode("--insecure")
	p.start()
	c.waitHealthy()
	expectFailure(t, run(t, "", "init", "--endpoints", p.Address), 1, "is node 2 of cluster")
	alone := newProcess(t, "alone", filepath.Join(c.Dir, "alone"), freePorts(t, 2), "--insecure", "--join", freePorts(t, 1)[0])
	alone.start()
	defer alone.Kill()
	alone.waitLog("a response from")
	expectFailure(t, run(t, "", "init", "--endpoints", alone.Address), 1, "may have a cluster")
}

// An operator's shell names a user also after a disaster, when there is no cluster to log in to.
func TestInitWithAUserAndReplicas(t *testing.T) {
	t.Parallel()
	p := newCluster(t).addNode("--insecure")
	p.start()
	expectFailure(t, run(t, "", "init", "--endpoints", p.Address, "--replicas", "4"), 2, "3, 5 or 7")
	expectFailure(t, run(t, "", "init", "--endpoints", p.Address, "--cluster-version", "13"), 2, "supports 14")
	if r := run(t, "", "init", "--endpoints", p.Address, "--user", "root:pw", "--replicas", "5"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	var status struct{ Replicas int }
	decodeJSON(t, run(t, "", "status", "--wait", "--endpoints", p.Address, "-o", "json").Stdout, &status)
	if status.Replicas != 5 {
		t.Errorf("the cluster keeps %d replicas", status.Replicas)
	}
}

// TestOneCommandLineForAllNodes starts three nodes with equal --join lists, their own addresses
// included, as a StatefulSet does. They create one cluster. Then the first node loses its disk, and
// the same command line joins it to that cluster.
func TestOneCommandLineForAllNodes(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := newCluster(t)
	ports := freePorts(t, 6)
	join := strings.Join([]string{ports[0], ports[2], ports[4]}, ",")
	for i := range 3 {
		name := fmt.Sprintf("node %d", i+1)
		c.Nodes = append(c.Nodes, newProcess(t, name, filepath.Join(c.Dir, fmt.Sprintf("store%d", i+1)), ports[2*i:], "--insecure", "--join", join))
	}
	c.Nodes[2].start()
	c.Nodes[2].waitLog("a response from")
	c.Nodes[0].start()
	c.Nodes[1].start()
	c.waitHealthy()
	c.putKeys(3)
	id := c.nodeID(c.Nodes[0])

	c.Nodes[0].Kill()
	if err := os.RemoveAll(c.Nodes[0].Store); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].start()
	c.waitFor(time.Minute, "the node with the new disk is a new node of the old cluster", func() bool {
		return slices.ContainsFunc(c.nodeList(), func(n localcluster.Member) bool { return n.Live && n.Address == c.Nodes[0].Address && n.ID != id })
	})
	c.mustHaveKeys(3)
}

// TestAllNodesAtNewAddresses restarts all nodes with their stores at addresses that only --join has.
func TestAllNodesAtNewAddresses(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.putKeys(3)
	c.signalAll(syscall.SIGTERM)
	ports := freePorts(t, 6)
	for i, p := range c.Nodes {
		c.Nodes[i] = newProcess(t, p.name, p.Store, ports[2*i:], "--insecure", "--join", ports[2*((i+1)%3)])
		c.Nodes[i].start()
	}
	c.mustHaveKeys(3)
	c.waitHealthy()
}

// startMailServer listens for connections of another protocol.
func startMailServer(t *testing.T) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte("220 mail.example ESMTP\r\n"))
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return l.Addr().String()
}
