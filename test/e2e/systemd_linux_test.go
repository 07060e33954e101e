package e2e

import (
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
)

// startAsUnit returns when `systemctl start` would, for a unit of Type=notify.
func (c *cluster) startAsUnit(p *process) {
	c.t.Helper()
	name := "@kiloraft-" + p.Address
	socket, err := net.ListenPacket("unixgram", name)
	c.must(err)
	defer socket.Close()
	p.Wrapper = []string{"env", "NOTIFY_SOCKET=" + name}
	p.start()
	c.must(socket.SetDeadline(time.Now().Add(time.Minute)))
	for message := make([]byte, 1000); !strings.HasPrefix(string(message), "READY=1\n"); {
		_, _, err := socket.ReadFrom(message)
		c.must(err)
	}
}

// TestSystemdStartsNodesOneByOne checks that no start waits for a later step, and that a restart waits for the catch-up.
func TestSystemdStartsNodesOneByOne(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := newCluster(t)
	first, second, third := c.addNode("--insecure"), c.addNode("--insecure"), c.addNode("--insecure")
	c.startAsUnit(first)  // waits for init
	c.startAsUnit(second) // waits for a cluster
	c.mustRun(nil, "init", "--endpoints", first.Address)
	c.startAsUnit(third)
	c.waitHealthy()

	third.signal(syscall.SIGTERM)
	c.putKeys(20)
	c.startAsUnit(third)
	probe, err := http.Get("http://" + third.HTTP + "/readyz/non_learner")
	c.must(err)
	c.must(probe.Body.Close())
	if probe.StatusCode != http.StatusOK {
		t.Errorf("the node has told systemd that it is ready, and its probe says %s", probe.Status)
	}

	c.signalAll(syscall.SIGKILL)
	c.startAsUnit(first) // has no majority
}
