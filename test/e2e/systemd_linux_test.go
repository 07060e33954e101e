package e2e

import (
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// startAsUnit returns when `systemctl start` would, for a unit of Type=notify.
func (c *cluster) startAsUnit(p *process) {
	c.t.Helper()
	c.awaitStart(p, p.start)
}

// awaitStart returns the notification that completes a start.
func (c *cluster) awaitStart(p *process, start func()) string {
	c.t.Helper()
	name := "@kiloraft-" + p.Address
	socket, err := net.ListenPacket("unixgram", name)
	c.must(err)
	defer socket.Close()
	p.Wrapper = []string{"env", "NOTIFY_SOCKET=" + name}
	start()
	c.must(socket.SetDeadline(time.Now().Add(2 * time.Minute)))
	for message := make([]byte, 1000); ; {
		n, _, err := socket.ReadFrom(message)
		c.must(err)
		if text := string(message[:n]); strings.HasPrefix(text, "READY=1") {
			return text
		}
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

func TestSystemdStopsWaitingForAStalledNode(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := newCluster(t)
	first, second, third := c.addNode("--insecure"), c.addNode("--insecure"), c.addNode("--insecure")
	c.startAsUnit(first)
	c.mustRun(nil, "init", "--endpoints", first.Address)
	c.startAsUnit(second)
	c.startAsUnit(third)
	c.waitHealthy()
	c.mustRun(nil, "placement", "pause")
	third.signal(syscall.SIGTERM)
	c.must(os.RemoveAll(third.Store))
	if said := c.awaitStart(third, third.start); !strings.Contains(said, "stalled") {
		t.Errorf("a node that gets no replicas says %q", said)
	}
}

// newMember returns a process with its peer URL at Address and its client URL at HTTP, and what starts it.
func newMember(t *testing.T, name string) (p *process, start func(flags ...string)) {
	p = newProcess(t, name, t.TempDir()+"/"+name, freePorts(t, 2))
	t.Cleanup(func() { p.signal(syscall.SIGKILL) })
	peer, client := "http://"+p.Address, "http://"+p.HTTP
	return p, func(flags ...string) {
		args := []string{"etcd", "--name", name, "--data-dir", p.Store, "--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer, "--listen-client-urls", client, "--advertise-client-urls", client}
		if err := p.Exec(binaryPath, append(args, flags...)...); err != nil {
			t.Fatal(err)
		}
	}
}

func (c *cluster) mustPost(url, body string) {
	c.t.Helper()
	r, err := (&http.Client{Timeout: time.Minute}).Post(url, "application/json", strings.NewReader(body))
	c.must(err)
	c.must(r.Body.Close())
	if r.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %s", url, r.Status)
	}
}

func TestSystemdStopsWaitingForAStalledMember(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := newCluster(t)
	a, startA := newMember(t, "a")
	b, startB := newMember(t, "b")
	c.awaitStart(a, func() { startA() })
	a.waitLog("commands can connect to this member")
	reach := regexp.MustCompile(`"kiloraft status ([^"]+)`).FindStringSubmatch(readFile(t, a.LogFile))[1]
	c.mustRun(nil, strings.Fields("placement pause "+reach)...)
	c.mustPost("http://"+a.HTTP+"/v3/cluster/member/add", `{"peerURLs":["http://`+b.Address+`"]}`)
	said := c.awaitStart(b, func() {
		startB("--initial-cluster-state=existing", "--initial-cluster=a=http://"+a.Address+",b=http://"+b.Address)
	})
	if !strings.Contains(said, "stalled") {
		t.Errorf("a member that gets no votes says %q", said)
	}
}

func TestAMemberServesAndStopsWhileNobodyReadsItsLog(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, pipe := newCluster(t), t.TempDir()+"/log"
	c.must(syscall.Mkfifo(pipe, 0o600))
	reader, err := os.OpenFile(pipe, os.O_RDWR, 0)
	c.must(err)
	defer reader.Close()
	p, start := newMember(t, "a")
	c.awaitStart(p, func() { start("--log-level=debug", "--log-outputs", pipe) })
	for range 500 { // their lines are several times what a pipe holds
		c.mustPost("http://"+p.HTTP+"/v3/kv/range", `{"key":"YQ=="}`)
	}
	p.signal(syscall.SIGTERM)
}
