package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestTheCommandsAroundAForcedCluster(t *testing.T) {
	cputest.Long(t)
	dir, addresses := t.TempDir(), map[string]string{"a": porttest.Reserve(t), "b": porttest.Reserve(t)}
	etcd := func(name string) string {
		return "etcd --memory=64MiB --listen-client-urls=http://127.0.0.1:0 --name=" + name +
			" --listen-peer-urls=http://" + addresses[name] + " --initial-advertise-peer-urls=http://" + addresses[name] +
			" --initial-cluster=a=http://" + addresses["a"] + ",b=http://" + addresses["b"]
	}
	expect := func(line, want string) {
		t.Helper()
		cmd := subprocess.Command(t.Context(), binaryPath, strings.Fields(line)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) || (want == "" && err != nil) {
			t.Fatalf("%s says %s, and not %q: %v", line, out, want, err)
		}
	}
	start := func(lines ...string) (members []*subprocess.Process) {
		for _, line := range lines {
			cmd := subprocess.Command(t.Context(), binaryPath, strings.Fields(line)...)
			cmd.Dir = dir
			members = append(members, subprocess.StartInTest(t, cmd))
		}
		for _, m := range members {
			if _, err := m.AwaitLog(time.Minute, "ready to serve"); err != nil {
				t.Fatal(err)
			}
		}
		return members
	}
	touch := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const check = " --force-new-cluster --check"
	atA := " --timeout=1m --certs-dir=a.etcd/member --endpoints=" + addresses["a"]

	expect(etcd("a")+check, "has no effect")
	members := start(etcd("a"), etcd("b"))
	expect("shard split --at=m"+atA, "")
	for _, line := range []string{"lease grant 720h --id=7a", "kv put order v --lease=7a", "lease grant 720h --id=7b",
		"kv put token v --lease=7b", "lease grant 1h --id=7c", "kv put lock/7c v --lease=7c", "kv put k v"} {
		expect(line+atA, "")
	}
	for _, m := range members {
		_ = m.Stop(syscall.SIGKILL, time.Minute)
	}
	expect(etcd("a")+check, "only member of a new cluster")
	expect(etcd("a")+check, "may be incomplete")
	touch("a.etcd/member/kiloraft/CONDEMNED")
	expect(etcd("a")+check, "out of service")
	expect(etcd("a")+" --force-new-cluster", "accept-loss` first")
	expect("debug accept-loss --yes --store=a.etcd", "")
	if _, err := start(etcd("a") + " --force-new-cluster")[0].AwaitLog(time.Minute, "may be incomplete"); err != nil {
		t.Error(err)
	}

	expect("debug restore --store=b.etcd"+atA, "4 keys compared, 0 newer")
	expect("kv del k"+atA, "")
	expect("debug restore --store=b.etcd --yes"+atA, "1 restored")
	for _, line := range []string{"kv del order", "lease revoke 7b", "kv del lock/7c"} {
		expect(line+atA, "")
	}
	expect("debug restore --store=b.etcd --dry-run"+atA, "no: a lock")
	expect("debug restore --store=b.etcd --yes"+atA, "3 newer in the copy, 2 restored")
	expect("lease show 7a"+atA, "order")
	expect("kv get token -o json"+atA, `"lease"`)
	expect("debug restore --store=b.etcd --key=lock/7c"+atA, "1 restored")
	expect("debug restore --store=a.etcd"+atA, "stop the node")
	touch("b.etcd/member/kiloraft.forced")
	expect(etcd("b")+check, "is ignored")
}
