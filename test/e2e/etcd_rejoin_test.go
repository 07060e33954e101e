package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// copiedMember is a member whose folder has its directory "data", and perhaps a "copy".
type copiedMember struct {
	*subprocess.Process
	t                       *testing.T
	name, dir, peer, client string
}

func startCopiedMembers(t *testing.T, names ...string) (all []*copiedMember) {
	var list []string
	for _, name := range names {
		m := &copiedMember{t: t, name: name, dir: t.TempDir(),
			peer: "http://" + porttest.Reserve(t), client: "http://" + porttest.Reserve(t)}
		all, list = append(all, m), append(list, name+"="+m.peer)
	}
	for _, m := range all {
		m.start("--initial-cluster", strings.Join(list, ","))
	}
	for _, m := range all {
		m.await("ready to serve")
	}
	return all
}

func (m *copiedMember) start(flags ...string) {
	m.Process = subprocess.StartInTest(m.t, subprocess.Command(m.t.Context(), binaryPath, append([]string{"etcd",
		"--memory=64MiB", "--name", m.name, "--data-dir", filepath.Join(m.dir, "data"), "--listen-client-urls", m.client,
		"--listen-peer-urls", m.peer, "--initial-advertise-peer-urls", m.peer}, flags...)...))
}

func (m *copiedMember) await(phrase string) {
	m.t.Helper()
	if _, err := m.AwaitLog(2*time.Minute, phrase); err != nil {
		m.t.Fatal(err)
	}
}

func (m *copiedMember) run(script string) {
	m.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = m.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// putKey puts key number n, and expects all before it.
func (m *copiedMember) putKey(n int64) {
	m.t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.client}, Logger: zap.NewNop()})
	if err != nil {
		m.t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Put(ctx, fmt.Sprint("k", n), "v"); err != nil {
		m.t.Fatal(err)
	}
	if r, err := c.Get(ctx, "k", clientv3.WithPrefix()); err != nil || r.Count != n {
		m.t.Fatalf("want %d keys: %v, %v", n, r, err)
	}
}

const (
	putCopyBack = "rm -r data; cp -r copy data"
	tearStore   = "rm data/member/kiloraft/MANIFEST-*"
)

func TestMemberIsRebuiltOnlyFromAMajority(t *testing.T) {
	cputest.Long(t)
	all := startCopiedMembers(t, "a", "b", "c")
	a, b, c := all[0], all[1], all[2]
	a.putKey(1)
	a.run("cp -r data copy")
	a.Kill()
	a.start()
	a.await("ready to serve")
	a.putKey(2)
	a.Kill()
	a.run(putCopyBack)
	a.start()
	a.await("ready to serve")
	a.putKey(3)
	a.run("test -d data/member/kiloraft.old")

	for _, m := range []*copiedMember{b, c} {
		m.Kill()
		m.run("cp -r data copy;" + tearStore)
	}
	b.start()
	c.start()
	for _, m := range []*copiedMember{b, c} {
		m.await("keeping its store until the cluster has quorum")
		m.run("test ! -e data/member/kiloraft.old")
	}
	if err := c.Stop(syscall.SIGTERM, time.Minute); err != nil {
		t.Fatal(err)
	}
	c.run(putCopyBack)
	c.start()
	b.await("ready to serve")
	b.putKey(4)
}

func TestOnlyMemberOpensAWholeCopy(t *testing.T) {
	m := startCopiedMembers(t, "a")[0]
	m.putKey(1)
	m.run("cp -r data copy")
	m.putKey(2)
	m.putKey(3)
	m.run("cp data/member/kiloraft/SYNCED copy/member/kiloraft") // as if cp had come to it last
	m.Kill()
	m.run(putCopyBack + ";" + tearStore)
	m.start()
	m.await("etcdutl snapshot restore")
	if _, err := os.Stat(filepath.Join(m.dir, "data/member/kiloraft")); m.Wait() == nil || err != nil {
		t.Fatalf("the member must fail, and keep its store: %v", err)
	}
	m.run(putCopyBack)
	m.start()
	m.await("ready to serve")
	m.putKey(2)
}
