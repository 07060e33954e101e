//go:build unix

package process

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/etcd/datadir"
)

func (m *members) dryRun(flags ...string) string {
	args := append(append(m.commandLine(0), "--check"), flags...)
	return clitest.Command{Commands: withServer(nil)}.Run(m.t, args...).Stdout
}

func TestTakeoverWithoutHardLinks(t *testing.T) {
	m := newMembers(t, 1)
	m.writeEtcdFiles()
	with := m.dryRun()
	datadir.Link = func(string, string) error { return syscall.EPERM }
	defer func() { datadir.Link = os.Link }()
	if without := m.dryRun(); strings.Contains(with, "hard links") || !strings.Contains(without, "hard links") {
		t.Errorf("with hard links:\n%swithout:\n%s", with, without)
	}
	if files, _ := os.ReadDir(m.dir(0).File("snap")); len(files) != 1 {
		t.Errorf("the check has left %v", files)
	}
	m.start()
	defer m.stop()
	m.expectEtcdData()
}

func TestCheckWarnsOfProxies(t *testing.T) {
	const local, pair = "http://127.0.0.1:1", "http://127.0.0.1:1 http://192.0.2.2:1"
	for _, c := range []struct {
		peers, listen, proxy, noProxy string
		warns                         bool
	}{
		{peers: pair, listen: local},
		{peers: pair, listen: "http://0.0.0.0:1"},
		{peers: pair, listen: "http://localhost:1"},
		{peers: local, listen: "http://127.0.0.1:2"},
		{peers: pair, listen: "http://127.0.0.1:2", warns: true},
		{peers: pair, listen: "http://127.0.0.2:1", warns: true},
		{peers: "http://203.0.113.77:1 " + local, listen: "http://0.0.0.0:1", warns: true},
		{peers: pair, listen: local, proxy: local, warns: true},
		{peers: pair, listen: local, proxy: local, noProxy: "192.0.2.0/24"},
	} {
		for name, value := range map[string]string{"http_proxy": c.proxy, "no_proxy": c.noProxy} {
			t.Setenv(name, value)
			t.Setenv(strings.ToUpper(name), value)
		}
		m := newMembers(t, 1)
		m.peerURLs = strings.Fields(c.peers)
		m.writeEtcdFiles()
		out := m.dryRun("--listen-peer-urls", c.listen)
		if strings.Contains(out, " proxy ") != c.warns || !strings.Contains(out, "nothing is refused") {
			t.Errorf("%+v:\n%s", c, out)
		}
	}
}

func TestLoneMembersWithPeerSocketsRunSideBySide(t *testing.T) {
	fresh, takenOver := newMembers(t, 1), newMembers(t, 1)
	fresh.peerURLs[0], takenOver.peerURLs[0] = "unix://peer.sock:0", "unix://peer.sock:0"
	takenOver.writeEtcdFiles()
	fresh.start()
	defer fresh.stop()
	takenOver.start()
	takenOver.stop()
	takenOver.start()
	defer takenOver.stop()
	takenOver.expectEtcdData()
	fresh.put("key")
}
