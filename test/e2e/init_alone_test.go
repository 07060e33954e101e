package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestInitAloneAfterALostDisk wipes a node that has kept --init-alone in a cluster of three.
func TestInitAloneAfterALostDisk(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.mustRun(nil, "kv", "put", "k", "old")
	others := c.Nodes[1:]
	c.Nodes[0].Kill()
	ports := []string{c.Nodes[0].Address, freePorts(t, 1)[0]}
	p := newProcess(t, "alone", filepath.Join(c.Dir, "alone"), ports, "--insecure", "--init-alone")
	t.Cleanup(p.Kill)
	p.start()
	if o := run(t, p.Address, "kv", "get", "k", "--timeout", "30s"); !strings.Contains(o.Stdout, "old") {
		t.Fatalf("beside its peers: %+v", o)
	}

	// Nobody calls, so it founds a cluster. That ends when the others are back.
	p.Kill()
	for _, other := range others {
		c.must(other.Process().Signal(syscall.SIGSTOP))
	}
	c.must(os.RemoveAll(p.Store))
	p.start()
	if o := run(t, p.Address, "kv", "put", "k", "new", "--timeout", "30s"); o.Code != 0 {
		t.Errorf("alone: %+v", o)
	}
	for _, other := range others {
		c.must(other.Process().Signal(syscall.SIGCONT))
	}
	p.waitExit()
	if log := readFile(t, p.LogFile); !strings.Contains(log, "has founded a second cluster") {
		t.Error(log)
	}
}
