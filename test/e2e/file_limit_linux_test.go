package e2e

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestFewFileDescriptors lets a node run with few file descriptors, and opens many more connections
// to it than it has. The node goes on and serves, and says at its start that the limit is low.
func TestFewFileDescriptors(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 1, 1)
	p := c.Nodes[0]
	p.Kill()
	prlimit, err := exec.LookPath("prlimit")
	if err != nil {
		t.Fatal(err)
	}
	p.Wrapper = []string{prlimit, "--nofile=256:256"}
	p.start()
	c.waitHealthy()
	p.waitLog("the limit on open files is low")

	value := strings.Repeat("v", 100<<10)
	for i := range 600 {
		idle, err := net.DialTimeout("tcp", p.Address, 10*time.Second)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		defer idle.Close()
		if i%100 == 99 {
			c.mustRun(nil, "kv", "put", fmt.Sprint("key-", i), value)
		}
	}
	c.mustGet("key-99", value)
	select {
	case <-p.Process().Ended():
		t.Errorf("the node has ended:\n%s", p.Tail(5))
	default:
	}
}
