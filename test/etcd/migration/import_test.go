package migration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// following returns an import that has caught up.
func following(t *testing.T, shards int, flags ...string) (source, target *store, p *process) {
	t.Parallel()
	source, target = startEtcd(t), startKiloraft(t, shards)
	source.fill()
	p = target.importEtcd(append(flags, "--endpoints", source.address)...)
	p.says("To switch")
	return source, target, p
}

func (p *process) finish(texts ...string) {
	p.t.Helper()
	p.signal(os.Interrupt)
	p.exits(0, append(texts, "up to etcd's revision")...)
}

func TestImportFollowsAndDrains(t *testing.T) {
	source, target, p := following(t, 100) // more than a batch may have
	checkSame(t, source.content(true), target.content(true))
	if _, err := target.Get(t.Context(), "a", clientv3.WithRev(source.revision()+1e9-1)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read before the import: %v", err)
	}
	began := target.revision()
	for i := range 200 {
		if i == 100 {
			p.signal(syscall.SIGSTOP) // the rest is left for the finish
		}
		source.do(clientv3.OpPut("\x01pair", fmt.Sprint(i)), clientv3.OpPut("\xf0pair", fmt.Sprint(i)))
	}
	source.queueUp("election/")
	ended := source.grant(100)
	source.put("ends", "", clientv3.WithLease(ended))
	source.put("detached", "", clientv3.WithLease(ended))
	source.put("detached", "")
	must(source.Revoke(t.Context(), ended))
	source.delete("\x00")
	source.put("\x00", "now the youngest")
	var many []clientv3.Op // more operations and bytes than a batch may have
	for i := range 1500 {
		many = append(many, clientv3.OpPut(fmt.Sprint("many", i), strings.Repeat("v", 12_000)))
	}
	source.do(many...)
	source.delete("many1", clientv3.WithPrefix())
	p.signal(os.Interrupt)
	p.signal(syscall.SIGCONT)
	p.exits(0)
	checkImported(t, source, target)
	for r, last := began, target.revision(); r <= last; r++ {
		var pair [2]string
		for i, key := range []string{"\x01pair", "\xf0pair"} {
			for _, kv := range must(target.Get(t.Context(), key, clientv3.WithRev(r))).Kvs {
				pair[i] = string(kv.Value)
			}
		}
		if pair[0] != pair[1] {
			t.Fatalf("half a transaction at revision %d: %q", r, pair)
		}
	}
}

func TestNoSwitchWhileClientsWrite(t *testing.T) {
	source, _, p := following(t, 1)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	source.put("forgotten", "")
	writers.Go(func() {
		for ctx.Err() == nil {
			time.Sleep(500 * time.Millisecond)
			_, _ = source.Put(ctx, "forgotten", "")
		}
	})
	p.signal(os.Interrupt)
	p.exits(1, "clients are still writing", "import again with --replace")
}

func TestFollowedKeysGoOnCounting(t *testing.T) {
	source, target, p := following(t, 2)
	p.signal(syscall.SIGSTOP) // so the writes wait together
	for range 20 {
		source.put("changed", "again")
	}
	p.signal(syscall.SIGCONT)
	p.finish("loading in bulk")
	if want, got := source.keys("changed")[0], target.keys("changed")[0]; got.Version != want.Version || got.CreateRevision != want.CreateRevision || got.ModRevision <= 1e9 {
		t.Errorf("etcd has %v, Kiloraft %v", want, got)
	}
}

func TestImportByPuts(t *testing.T) {
	t.Parallel()
	source, used := startEtcd(t), startKiloraft(t, 4)
	source.fill()
	used.put("gone", "")
	used.delete("gone")
	used.importEtcd("--endpoints", source.address, "--once", "-o", "json").
		exits(0, "written before", `"revisions_kept": false`)
	checkImported(t, source, used)
	for _, kv := range used.keys("") {
		if kv.CreateRevision <= 1e9 || kv.Version != 1 {
			t.Fatalf("%q was created at %d, and has version %d", kv.Key, kv.CreateRevision, kv.Version)
		}
	}
}

// killWhileLoading leaves a load in the target that has not ended.
func killWhileLoading(t *testing.T, source, target *store) {
	for i := range 24 {
		source.put(fmt.Sprint("large", i), strings.Repeat("v", 1<<20))
	}
	p := target.importEtcd("--endpoints", source.address, "--once", "--timeout=1m")
	admin := kiloraftpb.NewAdminClient(target.ActiveConnection())
	// The import runs in slices that are much shorter than its load, and stands still while the test looks.
	for p.signal(syscall.SIGSTOP); must(admin.GetRestore(t.Context(), &kiloraftpb.GetRestoreRequest{})).Restore == nil; p.signal(syscall.SIGSTOP) {
		p.signal(syscall.SIGCONT)
		time.Sleep(2 * time.Millisecond)
	}
	p.Kill()
}

func TestAKilledLoadResumes(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t), startKiloraft(t, 2)
	source.fill()
	killWhileLoading(t, source, target)
	source.delete("large1", clientv3.WithPrefix())
	source.queueUp("election/")
	target.importEtcd("--endpoints", source.address, "--once", "--timeout=1m", "-o", "json").exits(0, "resuming", `"resumed": true`)
	checkImported(t, source, target)
	if want, got := source.keys("changed")[0], target.keys("changed")[0]; got.ModRevision != want.ModRevision || got.Version != want.Version {
		t.Errorf("modified at %d in version %d", got.ModRevision, got.Version)
	}
}

func TestAKilledLoadWhoseRevisionIsCompacted(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t), startKiloraft(t, 2)
	source.fill()
	killWhileLoading(t, source, target)
	source.delete("large", clientv3.WithPrefix())
	must(source.Compact(t.Context(), source.revision()))
	target.importEtcd("--endpoints", source.address, "--once").exits(1, "cannot resume", "has compacted", "--replace")
	target.importEtcd("--endpoints", source.address, "--once", "--replace").exits(0)
	checkImported(t, source, target)
}

func TestLeasesLiveAsLongAsInTheSource(t *testing.T) {
	source, target, p := following(t, 2)
	kept := source.grant(3)
	must(source.KeepAlive(t.Context(), kept))
	source.put("kept", "", clientv3.WithLease(kept))
	source.put("expires", "", clientv3.WithLease(source.grant(5)))
	waittest.Until(t, "the key", func() bool { return target.has("expires") })
	waittest.Until(t, "its expiry", func() bool { return !target.has("expires") })
	if source.has("expires") || !target.has("kept") {
		t.Error("a lease has ended in the target first")
	}
	p.finish()
	waittest.Until(t, "the expiry of a lease whose owner has not switched", func() bool { return !target.has("kept") })
}

func TestALostLeaseFailsTheImport(t *testing.T) {
	source, target, p := following(t, 2)
	must(target.Revoke(t.Context(), clientv3.LeaseID(source.keys("lock/")[0].Lease)))
	p.signal(os.Interrupt)
	p.exits(1, "ended in the target only", "again with --replace")
}

func TestImportOutlastsOutageAndCompaction(t *testing.T) {
	source, target, p := following(t, 4)
	untouched := target.keys("lock/9")[0].ModRevision
	source.Kill()
	p.says("trying again")
	p.signal(syscall.SIGSTOP)
	source = connect(start(t, "etcd", source.cmd.Args[1:]...), source.address, nil)
	source.put("changed", "unseen")
	source.queueUp("election/")
	source.delete("\x00", clientv3.WithPrefix())
	source.put("\x00", "now the youngest")
	source.delete("\xff\xff")
	must(source.Compact(t.Context(), source.revision()))
	p.signal(syscall.SIGCONT)
	p.finish("reading all keys again")
	checkImported(t, source, target)
	if target.keys("lock/9")[0].ModRevision != untouched {
		t.Error("the second copy has written a key that had not changed")
	}
}

func TestNoFinishWithoutTheSource(t *testing.T) {
	source, _, p := following(t, 1, "--timeout=3s")
	source.Kill()
	p.signal(os.Interrupt)
	p.exits(1, "etcd does not answer", "incomplete")
}

func TestImportAfterACrash(t *testing.T) {
	source, target, p := following(t, 4)
	p.Kill()
	source.delete("again")
	target.put("foreign", "", clientv3.WithLease(target.grant(600)))
	target.importEtcd("--endpoints", source.address).exits(1, "not empty", "--replace", "no key was changed")
	target.importEtcd("--endpoints", target.address, "--replace").exits(1, "is a Kiloraft cluster", "no key was changed")
	source.importEtcd("--endpoints", target.address, "--replace", "--timeout=1s").exits(1, "(--into)")
	target.importEtcd("--endpoints", source.address, "--replace", "--once").exits(0, "by puts, because of --replace")
	checkImported(t, source, target)
}

func TestInterruptedBeforeItHasCaughtUp(t *testing.T) {
	t.Parallel()
	silent := must(net.Listen("tcp", porttest.Reserve(t)))
	defer silent.Close()
	p := startKiloraft(t, 1).importEtcd("--endpoints", silent.Addr().String())
	defer must(silent.Accept()).Close()
	p.signal(os.Interrupt)
	p.exits(1, "interrupted", "no key was changed")
}

func TestKeysAboveTheLimits(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t), startKiloraft(t, 1)
	source.put(strings.Repeat("k", 8192), strings.Repeat("v", 4<<20))
	source.put(strings.Repeat("x", 8193), "")
	source.put("x grows", "")
	target.importEtcd("--endpoints", source.address).exits(1, "8193 bytes", "--skip-unsupported")
	if target.revision() > 1e9 {
		t.Error("a refused import has advanced the revision")
	}
	p := target.importEtcd("--endpoints", source.address, "--skip-unsupported")
	p.says("To switch")
	source.put("x grows", strings.Repeat("v", 4<<20+1))
	p.finish(`skipped: key "x grows"`, "skipped 2 writes")
	source.delete("x", clientv3.WithPrefix())
	checkImported(t, source, target)
}

func TestSourceWithTLSAndUser(t *testing.T) {
	t.Parallel()
	dir, address, ctx := filepath.Join(t.TempDir(), "certs"), porttest.Reserve(t), t.Context()
	for _, command := range []string{"create-ca", "create-node 127.0.0.1", "create-client app"} {
		start(t, "kiloraft", append(strings.Fields("cert "+command), "--certs-dir", dir)...).exits(0)
	}
	files := transport.TLSInfo{TrustedCAFile: dir + "/ca.crt", CertFile: dir + "/client.app.crt", KeyFile: dir + "/client.app.key"}
	etcd := etcdAt(t, "https://"+address, "--trusted-ca-file", files.TrustedCAFile, "--cert-file", dir+"/node.crt", "--key-file", dir+"/node.key", "--bcrypt-cost=4")
	source, target := connect(etcd, address, must(files.ClientConfig())), startKiloraft(t, 1)
	must(source.UserAdd(ctx, "root", "secret"))
	must(source.UserGrantRole(ctx, "root", "root"))
	must(source.AuthEnable(ctx))
	target.importEtcd("--endpoints", "https://"+address, "--timeout=2s").exits(1, "certificate")
	flags := []string{"--endpoints", address, "--etcd-cacert", files.TrustedCAFile, "--etcd-cert", files.CertFile, "--etcd-key", files.KeyFile}
	target.importEtcd(flags...).exits(1, "--etcd-user root")
	target.importEtcd(append(flags, "--etcd-user=root:wrong")...).exits(1, "authentication failed")
	p := target.importEtcd(append(flags, "--etcd-user=root:secret")...)
	p.says("To switch")
	start(t, "etcdctl", "--endpoints", address, "--cacert", files.TrustedCAFile, "--cert", files.CertFile, "--key", files.KeyFile, "--user=root:secret", "put", "k", "v").exits(0)
	if p.finish(); !must(target.tryLogin("root", "secret")).has("k") {
		t.Error("the key is missing")
	}
}

func TestImportSnapshot(t *testing.T) {
	t.Parallel()
	source, target := startEtcd(t), startKiloraft(t, 4)
	source.fill()
	source = restore(t, source.saveSnapshot(), "--bump-revision=1000", "--mark-compacted")
	source.put("again", "third value")
	source.delete("changed")
	file := source.saveSnapshot()
	target.importEtcd("--snapshot", file, "-o", "json").exits(0, fmt.Sprint(source.revision(), ","), `"revisions_kept": true`)
	damaged := must(os.ReadFile(file))
	damaged[len(damaged)/2] ^= 1
	must(0, os.WriteFile(file, damaged, 0o600))
	target.importEtcd("--snapshot", file, "--replace").exits(1, "checksum does not match", "no key was changed")
	checkSame(t, source.content(true), target.content(true))
}

func TestImportStopsAtARestoredEtcd(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{{"--bump-revision=1000000000", "--mark-compacted"}, nil} {
		m, target := newMachines(t, 1)[0], startKiloraft(t, 1)
		source := runAll("etcd", m)
		snapshot := source.saveSnapshot()
		p := target.importEtcd("--endpoints", source.address)
		p.says("To switch")
		source.put("today", "")
		waittest.Until(t, "the target has the key", func() bool { return target.has("today") })
		m.Kill()
		p.says("trying again")
		p.signal(syscall.SIGSTOP)
		m.restore(snapshot, flags...)
		runAll("etcd", m).queueUp("later/")
		p.signal(syscall.SIGCONT)
		p.exits(1, "gone back in time")
		if keys := target.keys(""); len(keys) != 1 || !target.has("today") {
			t.Errorf("after a restore with %q the target has %v", flags, keys)
		}
	}
}
