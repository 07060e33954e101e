package apps

// These tests follow "Check" and "Switch" of docs/etcd/migrating.md, with an old release as the etcd in PATH. The
// control starts that release again.

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

func TestTakeoverOf34(t *testing.T) { testTakeover(t, "3.4") }
func TestTakeoverOf35(t *testing.T) { testTakeover(t, "3.5") }
func TestTakeoverOf36(t *testing.T) { testTakeover(t, "3.6") }

func testTakeover(t *testing.T, release string) {
	reportVersion(t, "etcd --version")
	s := newShell(t)
	s.expect("etcd --version", "etcd Version: "+release+".")
	hosts := startEtcdWithAPast(s)
	want := hosts[0].describe()

	switchHosts(hosts)

	for _, h := range hosts[:2] {
		if got := h.describe(); got != want {
			t.Fatalf("%s has\n%s\nand etcd had\n%s", h.name, got, want)
		}
	}
	root, app := hosts[0].login("root", rootPassword), hosts[1].login("app", "secret")
	s.must(app.Put(s.ctx(), "app/new", ""))
	s.denied(app.Put(s.ctx(), "other", ""))
	if _, err := hosts[0].login("", "").Get(s.ctx(), "app/new"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("a get without a user: %v", err)
	}
	leased, err := root.Get(s.ctx(), "app/leased")
	check(t, err)
	s.must(root.Revoke(s.ctx(), clientv3.LeaseID(leased.Kvs[0].Lease)))
	if leased, err = root.Get(s.ctx(), "app/leased"); err != nil || leased.Count != 0 {
		t.Errorf("the key of a revoked lease: %v, %v", leased, err)
	}
	s.expectCleanDoctor("--certs-dir host1/data/member --endpoints 127.0.0.1:2380")
}

// startEtcdWithAPast returns a founder, a promoted learner and a learner. The other founder was removed. The promotion
// is in etcd's last snapshot, and the later changes are only in its log.
func startEtcdWithAPast(s shell) []*etcdHost {
	founder, removed, promoted, learner := newEtcdHost(s, 1), newEtcdHost(s, 2), newEtcdHost(s, 3), newEtcdHost(s, 4)
	founder.startEtcd("new", removed)
	removed.startEtcd("new", founder)
	founder.awaitReady()
	c := founder.login("", "")
	join := func(h *etcdHost, others ...*etcdHost) uint64 {
		added, err := c.MemberAddAsLearner(s.ctx(), []string{h.peerURL})
		check(s.T, err)
		for _, other := range others { // the new member compares its list with that of any of them
			s.awaitOutput("the new member", "curl -fsS "+other.peerURL+"/members", h.peerURL)
		}
		h.startEtcd("existing", others...)
		h.awaitReady()
		return added.Member.ID
	}
	id := join(promoted, founder, removed)
	s.await("the promotion", func() error { _, err := c.MemberPromote(s.ctx(), id); return err })
	s.writeKeysAndLeases(c)
	s.awaitOutput("etcd's snapshot", "ls "+founder.name+"/data/member/snap", ".snap")

	status, err := c.Status(s.ctx(), removed.clientURL)
	check(s.T, err)
	removed.stop()
	s.await("a leader", func() error { _, err := c.Put(s.ctx(), "app/changed", "again"); return err })
	s.must(c.MemberRemove(s.ctx(), status.Header.MemberId))
	join(learner, founder, promoted)

	s.addRole(c, "app", onPrefix(readWrite, "app/"))
	s.addUser(c, user{name: "app", password: "secret", role: "app"})
	s.addUser(c, user{name: "root", password: rootPassword, role: "root"})
	s.must(c.AuthEnable(s.ctx()))
	return []*etcdHost{founder, promoted, learner}
}

// writeKeysAndLeases writes 64 MiB that cannot be compressed, so that the keys count in the prediction of the space.
func (s shell) writeKeysAndLeases(c *clientv3.Client) {
	value := make([]byte, 4<<10)
	for batch := range 128 {
		var puts []clientv3.Op
		for i := range 128 {
			s.must(rand.Read(value))
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("bulk/%d/%d", batch, i), string(value)))
		}
		s.must(c.Txn(s.ctx()).Then(puts...).Commit())
	}
	changed, err := c.Put(s.ctx(), "app/changed", "")
	check(s.T, err)
	s.must(c.Compact(s.ctx(), changed.Header.Revision))
	s.must(c.Delete(s.ctx(), "bulk/7/", clientv3.WithPrefix()))
	s.must(c.Grant(s.ctx(), 7200))
	lease, err := c.Grant(s.ctx(), 3600)
	check(s.T, err)
	s.must(c.Put(s.ctx(), "app/leased", "", clientv3.WithLease(lease.ID)))
}

// switchHosts checks while etcd runs, replaces it, and compares the predicted space with the most that was used.
func switchHosts(hosts []*etcdHost) {
	program, predicted := "etcd", map[*etcdHost]int64{}
	if !isControl() {
		program = "kiloraft etcd"
		for _, h := range hosts {
			predicted[h] = h.predictSpace()
		}
	}
	for _, h := range hosts {
		h.stop()
	}
	growth, began := map[*etcdHost]func() int64{}, time.Now()
	for _, h := range hosts {
		growth[h] = h.watchDisk()
		h.process = h.start(h.name+"-after.log", h.command(program))
	}
	for _, h := range hosts {
		h.awaitReady()
	}
	hosts[0].Logf("the pause took %v", time.Since(began).Round(time.Second))
	for h, space := range predicted {
		used := growth[h]()
		h.Logf("%s has used %d MiB of the predicted %d MiB", h.name, used>>20, space>>20)
		if used > space {
			h.Errorf("%s has used more than --check said", h.name)
		}
	}
}

// etcdHost has one set of flags for etcd and Kiloraft. Its folder is a file system, which also has its TMPDIR.
type etcdHost struct {
	shell
	name, clientURL, peerURL string
	initialFlags             string
	process                  *subprocess.Process
}

func newEtcdHost(s shell, number int) *etcdHost {
	h := &etcdHost{shell: s, name: fmt.Sprint("host", number),
		clientURL: fmt.Sprintf("http://127.0.0.%d:2379", number), peerURL: fmt.Sprintf("http://127.0.0.%d:2380", number)}
	s.run(fmt.Sprintf("mkdir %[1]s; mount -t tmpfs -o size=1g disk %[1]s", h.name))
	s.Cleanup(func() { check(s.T, syscall.Unmount(s.path(h.name), 0)) })
	return h
}

func (h *etcdHost) command(program string) string {
	return fmt.Sprintf("TMPDIR=$PWD/%[1]s exec %[2]s --name %[1]s --data-dir %[1]s/data "+
		"--{listen,advertise}-client-urls=%[3]s --{listen,initial-advertise}-peer-urls=%[4]s "+
		"--snapshot-count 100 --strict-reconfig-check=false %[5]s", h.name, program, h.clientURL, h.peerURL, h.initialFlags)
}

func (h *etcdHost) startEtcd(state string, others ...*etcdHost) {
	h.initialFlags = "--initial-cluster-state " + state + " --initial-cluster " + h.name + "=" + h.peerURL
	for _, other := range others {
		h.initialFlags += "," + other.name + "=" + other.peerURL
	}
	h.process = h.start(h.name+"-before.log", h.command("etcd"))
}

func (h *etcdHost) awaitReady() {
	h.Helper()
	h.await(h.name, func() error {
		if log := h.process.Log(); !strings.Contains(log, "ready to serve client requests") {
			return errors.New(subprocess.LastLines(log, 3))
		}
		return nil
	})
}

func (h *etcdHost) stop() {
	h.Helper()
	check(h.T, syscall.Kill(h.process.ID(), syscall.SIGTERM))
	if !h.process.EndsWithin(patience) {
		h.Fatalf("%s does not stop", h.name)
	}
}

func (h *etcdHost) login(name, password string) *clientv3.Client {
	h.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{h.clientURL}, Username: name, Password: password,
		DialTimeout: patience, Logger: zap.NewNop()})
	check(h.T, err)
	h.Cleanup(func() { _ = c.Close() })
	return c
}

// predictSpace runs --check, which must find the members as they are now.
func (h *etcdHost) predictSpace() int64 {
	report := h.run(h.command("kiloraft etcd --check"))
	h.Log(report)
	var members []string
	for _, m := range regexp.MustCompile(`(?m)^member .*//(.*):2380, a (\w+);`).FindAllStringSubmatch(report, -1) {
		members = append(members, m[1]+" "+m[2])
	}
	slices.Sort(members)
	space := regexp.MustCompile(`needs about (\S+) ?(\wiB)`).FindStringSubmatch(report)
	if space == nil || !slices.Equal(members, []string{"127.0.0.1 voter", "127.0.0.3 voter", "127.0.0.4 learner"}) {
		h.Fatalf("--check on %s names the space %q and the members %q", h.name, space, members)
	}
	bytes, err := input.ParseSize(space[1] + space[2])
	check(h.T, err)
	return bytes
}

// watchDisk samples the host's file system. growth ends that, and returns the most bytes that were added to it.
func (h *etcdHost) watchDisk() (growth func() int64) {
	free := func() int64 {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(h.path(h.name), &disk); err != nil {
			h.Error(err)
		}
		return int64(disk.Bfree) * int64(disk.Bsize)
	}
	before, result := free(), make(chan int64)
	go func() {
		for least := before; ; least = min(least, free()) {
			select {
			case result <- before - least:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()
	growth = sync.OnceValue(func() int64 { return <-result })
	h.Cleanup(func() { growth() })
	return growth
}

// describe returns what a takeover must keep: the keys with their revisions, the leases, and the members but for IDs.
func (h *etcdHost) describe() string {
	c, digest := h.login("root", rootPassword), sha256.New()
	keys, err := c.Get(h.ctx(), "", clientv3.WithPrefix())
	check(h.T, err)
	for _, kv := range keys.Kvs {
		fmt.Fprintln(digest, string(kv.Key), string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	lines := []string{fmt.Sprintf("%d keys with the digest %x", len(keys.Kvs), digest.Sum(nil))}
	leases, err := c.Leases(h.ctx())
	check(h.T, err)
	for _, l := range leases.Leases {
		lease, err := c.TimeToLive(h.ctx(), l.ID, clientv3.WithAttachedKeys())
		check(h.T, err)
		lines = append(lines, fmt.Sprintf("lease %x of %d s with %q", l.ID, lease.GrantedTTL, lease.Keys))
	}
	list, err := c.MemberList(h.ctx())
	check(h.T, err)
	for _, m := range list.Members {
		lines = append(lines, fmt.Sprint("member ", m.Name, m.PeerURLs, m.ClientURLs, " learner: ", m.IsLearner))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
