package migration

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func startStandby(t *testing.T) *store {
	address := porttest.Reserve(t)
	p := start(t, "kiloraft", "start", "--insecure", "--memory=64MiB", "--http=",
		"--store", t.TempDir(), "--listen", address)
	start(t, "kiloraft", "init", "--standby", "--endpoints", address, "--timeout=1m").exits(0)
	c := must(clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()}))
	t.Cleanup(func() { _ = c.Close() })
	return &store{p, c, address}
}

func (s *store) standby(verb string, source *store, flags ...string) *process {
	args := []string{"standby", verb, "--endpoints", s.address, "--from", source.address}
	return start(s.t, "kiloraft", append(args, flags...)...)
}

func (s *store) reaches(revision int64) {
	waittest.Until(s.t, "the standby has caught up", func() bool {
		r, err := s.Get(s.t.Context(), "any", clientv3.WithSerializable())
		return err == nil && r.Header.Revision >= revision
	})
}

func standbyOfEtcd(t *testing.T, flags ...string) (source, target *store, run *process) {
	t.Parallel()
	source, target = startEtcd(t, flags...), startStandby(t)
	source.fill()
	run = target.standby("run", source)
	target.reaches(source.revision())
	return source, target, run
}

const stopEtcd = "Stop and disable"

func (p *process) saysTimes(n int, text string) {
	waittest.Until(p.t, text, func() bool { return strings.Count(p.Log(), text) >= n })
}

func TestStandbyAnswersLikeALearner(t *testing.T) {
	source, target, _ := standbyOfEtcd(t)
	ctx, conn := t.Context(), target.ActiveConnection()
	if _, err := target.Put(ctx, "k", ""); !errors.Is(err, rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner)) {
		t.Errorf("put: %v", err)
	}
	if _, err := target.Get(ctx, "k"); !errors.Is(err, rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner)) {
		t.Errorf("get: %v", err)
	}
	if _, err := must(etcdpb.NewWatchClient(conn).Watch(ctx)).Recv(); grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("watch: %v", err)
	}
	if !must(target.Status(ctx, target.address)).IsLearner {
		t.Error("its status is not a learner's")
	}
	r := must(target.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithSerializable()))
	if len(r.Kvs) != len(source.keys("")) {
		t.Errorf("a serializable range has %d keys", len(r.Kvs))
	}
}

func TestStandbyNoticesALiftedFence(t *testing.T) {
	source, target, run := standbyOfEtcd(t)
	p := target.standby("promote", source, "--yes")
	p.says(stopEtcd)
	p.signal(syscall.SIGSTOP)
	must(source.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}))
	source.queueUp("late/")
	p.signal(syscall.SIGCONT)
	p.saysTimes(2, stopEtcd)
	must(source.RoleAdd(t.Context(), "late"))
	p.saysTimes(3, stopEtcd)
	if _, err := source.Delete(t.Context(), "changed"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Fatalf("a delete in the fenced etcd: %v", err)
	}
	want := append(source.content(true), source.users()...)
	source.Kill()
	p.exits(0, "serving")
	run.exits(0)
	checkSame(t, want, append(target.content(true), target.users()...))
}

// After SIGTERM etcd refuses connections, and still renews leases on open streams.
func TestStandbyWaitsWhileEtcdRenews(t *testing.T) {
	source, target, _ := standbyOfEtcd(t)
	lease := source.grant(60)
	stream := must(etcdpb.NewLeaseClient(source.ActiveConnection()).LeaseKeepAlive(t.Context()))
	p := target.standby("promote", source, "--yes")
	p.says(stopEtcd)
	source.signal(syscall.SIGTERM)
	for ; ; time.Sleep(20 * time.Millisecond) {
		_, refusal := target.Get(t.Context(), "any")
		_ = stream.Send(&etcdpb.LeaseKeepAliveRequest{ID: int64(lease)})
		if _, err := stream.Recv(); err != nil {
			break
		}
		if refusal == nil {
			t.Fatal("the standby serves, and etcd renews a lease")
		}
	}
	p.exits(0)
	must(target.KeepAliveOnce(t.Context(), lease))
}

func TestStandbyPromotionIsInterrupted(t *testing.T) {
	source, target, _ := standbyOfEtcd(t)
	drained := func() *process {
		p := target.standby("promote", source, "--yes")
		p.says(stopEtcd)
		return p
	}
	p := drained()
	p.signal(os.Interrupt)
	p.says("cancelled the promotion")
	source.put("after Ctrl-C", "")
	drained().Kill()
	target.standby("promote", source, "--cancel").exits(0, "following")
	source.put("after --cancel", "")
	target.reaches(source.revision())
	target.standby("promote", source, "--source-stopped").exits(1, "not drained")

	drained().Kill()
	drained().Kill()
	target.standby("promote", source, "--source-stopped").exits(1, "still responding")
	want := source.content(true)
	source.Kill()
	target.standby("promote", source, "--cancel", "--timeout=2s").exits(1, "--source-stopped")
	target.standby("promote", source, "--source-stopped").exits(0, "serving")
	checkSame(t, want, target.content(true))
}

func TestStandbyStopsAtWhatItCannotStore(t *testing.T) {
	source, target, run := standbyOfEtcd(t)
	source.do(clientv3.OpDelete("\xff\xff", clientv3.WithFromKey()), clientv3.OpPut("\xff\xff", "twice in a revision"))
	target.reaches(source.revision())
	source.put("huge", strings.Repeat("v", 5<<20))
	run.exits(1, "huge", "delete it in etcd")
	source.delete("huge")
	source.delete("changed")
	must(source.Compact(t.Context(), source.revision()))
	target.standby("run", source)
	target.reaches(source.revision())
	target.standby("verify", source).exits(0, "0 of 1,208 keys")
}

func TestStandbyRefusesAWipedOrCorruptEtcd(t *testing.T) {
	source, target, run := standbyOfEtcd(t)
	alarm := &etcdpb.AlarmRequest{Action: etcdpb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: etcdpb.AlarmType_CORRUPT}
	must(etcdpb.NewMaintenanceClient(source.ActiveConnection()).Alarm(t.Context(), alarm))
	target.standby("promote", source).exits(1, "CORRUPT alarm for 7", "nothing was changed")
	source.Kill()
	wiped := connect(etcdAt(t, "http://"+source.address), source.address, nil)
	run.exits(1, "does not have the standby's history")
	wiped.put("one more", "")
	wiped.fill()
	target.standby("run", wiped).exits(1, "different keys at revision")
	target.standby("verify", wiped).exits(1, "the source has revision")
	target.standby("promote", wiped, "--accept-loss").exits(1, "--yes")
}

func TestStandbyPromotionNeedsAllMembers(t *testing.T) {
	t.Parallel()
	source, target := runAll("etcd", newMachines(t, 3)...), startStandby(t)
	target.standby("run", source)
	target.reaches(source.revision())
	target.standby("promote", source).exits(1, "--from does not include etcd member", "nothing was changed")
	source.put("still", "serving")
}

// The client has a token, and all addresses.
func TestStandbyWithUsers(t *testing.T) {
	t.Parallel()
	source, first, second := startEtcd(t, "--bcrypt-cost=4"), startStandby(t), startStandby(t)
	source.addUsers()
	first.standby("run", source, "--from-user=alice:"+passwordOf("alice")).exits(1, "root")
	root := []string{"--from-user=root:" + passwordOf("root"), "--user=root:" + passwordOf("root")}
	first.standby("run", source, root...).says("following")
	alice := must(clientv3.New(clientv3.Config{Endpoints: []string{source.address, first.address, second.address},
		Username: "alice", Password: passwordOf("alice"), Logger: zap.NewNop()}))
	defer alice.Close()
	write := func() {
		for range 6 {
			must(alice.Put(t.Context(), "app/n", ""))
		}
	}
	write()
	first.standby("verify", source, root...).exits(0, "are the same")
	p := first.standby("promote", source, append(root, "--yes")...)
	p.says(stopEtcd)
	first.standby("promote", source, "--source-stopped", "--from-user=root:wrong",
		root[1]).exits(1, "may still be running")
	source.Kill()
	p.exits(0)
	write()
	second.standby("run", first, root...).says("following")
	second.standby("promote", first, root...).exits(0)
	write()
	if kv := must(alice.Get(t.Context(), "app/n")).Kvs[0]; kv.Version != 18 {
		t.Errorf("18 puts have left %v", kv)
	}
	checkEnforces(t, second)
}

// The member and the standby have different certificate authorities.
func TestStandbyOfAMemberAndBack(t *testing.T) {
	t.Parallel()
	m, dir, address := newMachines(t, 1)[0], t.TempDir(), porttest.Reserve(t)
	source := runAll("kiloraft", m)
	source.fill()
	kiloraft := func(args ...string) *process { return start(t, "kiloraft", args...) }
	kiloraft("cert", "create-ca", "--certs-dir", dir+"/ca").exits(0)
	kiloraft("cert", "create-node", "127.0.0.1", "--ca-dir", dir+"/ca", "--certs-dir", dir+"/node").exits(0)
	kiloraft("cert", "create-client", "ops", "--admin", "--ca-dir", dir+"/ca", "--certs-dir", dir+"/ops").exits(0)
	kiloraft("start", "--standby", "--init-alone", "--memory=64MiB", "--http=", "--store", dir+"/store",
		"--listen", address, "--certs-dir", dir+"/node")
	type side struct{ address, certs string }
	member, node := side{strings.TrimPrefix(m.peer, "http://"), m.dir + "/member"}, side{address, dir + "/ops"}
	standby := func(verb string, target, source side) *process {
		return kiloraft("standby", verb, "--endpoints", target.address, "--certs-dir", target.certs,
			"--from", source.address, "--from-certs-dir", source.certs)
	}
	kiloraft("standby", "run", "--endpoints", address, "--certs-dir", node.certs, "--from", m.address).exits(1, "peer")
	standby("run", node, member).says("following")
	want := source.content(true)
	standby("promote", node, member).exits(0, "serving")
	kiloraft("kv", "put", "meanwhile", "1", "--endpoints", address, "--certs-dir", node.certs).exits(0)
	stopAll(m)
	m.run("kiloraft").says("ready to serve client requests")
	standby("promote", member, node).exits(0, "serving")
	if must(source.Delete(t.Context(), "meanwhile")).Deleted != 1 {
		t.Error("the member lacks a write of its standby")
	}
	checkSame(t, want, source.content(true))
}

func TestStandbyNoticesWritesAfterItsPromotionDied(t *testing.T) {
	source, target, _ := standbyOfEtcd(t)
	p := target.standby("promote", source, "--yes")
	p.says(stopEtcd)
	p.Kill()
	must(source.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}))
	source.put("late", "")
	waittest.Until(t, "the standby is no longer drained", func() bool {
		status := start(t, "kiloraft", "standby", "status", "--endpoints", target.address)
		status.exits(0)
		return strings.Contains(status.Log(), "draining")
	})
	source.Kill()
	target.standby("promote", source, "--source-stopped").exits(1, "not drained")
}

func TestStandbyTakesNoDeadTunnelForAStoppedEtcd(t *testing.T) {
	source, target, _ := standbyOfEtcd(t)
	tunnel := &store{address: porttest.Reserve(t)}
	tunnel.process = start(t, "etcd", "gateway", "start", "--endpoints", source.address, "--listen-addr", tunnel.address)
	p := target.standby("promote", tunnel, "--yes")
	p.says(stopEtcd)
	tunnel.Kill()
	time.Sleep(time.Second)
	if _, err := target.Get(t.Context(), "any"); err == nil {
		t.Fatal("the standby serves beside etcd")
	}
	source.Kill()
	p.exits(0, "serving")
}

func TestStandbyRefusesTwoEtcds(t *testing.T) {
	t.Parallel()
	one, other := runAll("etcd", newMachines(t, 1)...), runAll("etcd", newMachines(t, 1)...)
	startStandby(t).standby("run", one, "--from", other.address).exits(1, "the source was etcd cluster")
}
