package migration

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// rewindable is a source of one member, a copy of its directory, and a standby that follows it.
type rewindable struct {
	machine        *machine
	program, copy  string
	source, target *store
	run            *process
}

// newRewindable makes the copy while the member is stopped. So etcd has the same term after both starts.
func newRewindable(t *testing.T, program string) *rewindable {
	t.Parallel()
	r := &rewindable{machine: newMachines(t, 1)[0], program: program, copy: t.TempDir() + "/copy", target: startStandby(t)}
	r.source = runAll(program, r.machine)
	r.source.put("config", "good")
	r.source.put("busy", "")
	r.restart(func() { must(0, subprocess.Command(t.Context(), "cp", "-a", r.machine.dir, r.copy).Run()) })
	r.run = r.standby("run")
	r.catchesUp()
	return r
}

func (r *rewindable) standby(verb string, flags ...string) *process {
	if r.program == "etcd" {
		return r.target.standby(verb, r.source, flags...)
	}
	peer := &store{address: strings.TrimPrefix(r.machine.peer, "http://")}
	return r.target.standby(verb, peer, append(flags, "--from-certs-dir", r.machine.dir+"/member")...)
}

func (r *rewindable) catchesUp() { r.target.reaches(r.source.revision()) }

func (r *rewindable) restart(meanwhile func()) {
	r.machine.Kill()
	meanwhile()
	r.source = runAll(r.program, r.machine)
}

func (r *rewindable) goBack() {
	r.restart(func() {
		must(0, os.RemoveAll(r.machine.dir))
		must(0, os.Rename(r.copy, r.machine.dir))
	})
}

func (r *rewindable) work(writes int) {
	for range writes {
		r.source.put("busy", "")
	}
}

// workAndCompact also makes entries without a revision, so that the length of etcd's log gives nothing away.
func (r *rewindable) workAndCompact() {
	for range 30 {
		r.work(1)
		must(r.source.Compact(r.machine.t.Context(), r.source.revision()))
	}
}

func (r *rewindable) keeps(key, value string) {
	t := r.machine.t
	t.Helper()
	kvs := must(r.target.Get(t.Context(), key, clientv3.WithSerializable())).Kvs
	if len(kvs) != 1 || string(kvs[0].Value) != value {
		t.Fatalf("the standby has %v, want %s=%s", kvs, key, value)
	}
}

// Both histories have the same last writes and the same number of keys.
func TestStandbyOfASourceThatWentBack(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"etcd", "kiloraft"} {
		t.Run(program, func(t *testing.T) {
			r := newRewindable(t, program)
			r.source.put("config", "today")
			r.work(5)
			r.catchesUp()
			r.run.signal(syscall.SIGSTOP)
			r.goBack()
			r.source.put("config", "other")
			r.work(10)
			r.run.signal(syscall.SIGCONT)
			r.run.exits(1, "does not have the standby's history")
			r.standby("promote").exits(1, "does not have the standby's history", "nothing was changed")
			start(t, "kiloraft", "standby", "status", "--endpoints", r.target.address).exits(0, "stopped, source")

			r.source.put("config", "no trace is left")
			r.workAndCompact()
			r.standby("run").exits(1, "keeps its keys")
			r.keeps("config", "today")
		})
	}
}

// Only etcd's log shows the restore: the lease of the lost key might have expired.
func TestStandbyOfARestoredEtcd(t *testing.T) {
	r := newRewindable(t, "etcd")
	snapshot := r.source.saveSnapshot()
	r.source.put("today", "1", clientv3.WithLease(r.source.grant(120)))
	r.catchesUp()
	trust := fmt.Sprint("--trust-source-at ", r.source.revision())
	r.restart(func() { r.machine.restore(snapshot, "--bump-revision=1000000000", "--mark-compacted") })
	r.run.exits(1, "suggests a restore", trust)
	r.standby("run", "--trust-source-at=2").exits(1, trust)
	r.keeps("today", "1")

	r.run = r.standby("run", strings.Fields(trust)...)
	r.catchesUp()
	r.run.Kill()
	r.restart(func() {}) // the old restore is no reason to stop again
	r.workAndCompact()
	r.standby("run")
	r.catchesUp()
	r.standby("verify").exits(0, "0 of 2 keys")
}

func TestStandbyOfAnEtcdThatWentBackAndCompacted(t *testing.T) {
	r := newRewindable(t, "etcd")
	r.source.put("today", "1")
	r.catchesUp()
	r.run.Kill()
	r.goBack()
	r.workAndCompact()
	r.standby("promote").exits(1, "ever had the key that was created at revision", "nothing was changed")
	r.standby("run").exits(1, "ever had the key that was created at revision")
	r.keeps("today", "1")
}

func TestStandbyOfAnEtcdThatLostOnlyUsers(t *testing.T) {
	r := newRewindable(t, "etcd")
	must(r.source.RoleAdd(t.Context(), "today"))
	waittest.Until(t, "the standby has the role", func() bool { return r.standby("verify").State().Success() })
	r.goBack()
	r.run.exits(1, "are older than the standby's")
	r.standby("verify").exits(1, "users and roles differ")
}

func TestStandbyCatchesUpWithAnEtcdThatKeptItsHistory(t *testing.T) {
	r := newRewindable(t, "etcd")
	r.restart(func() {})
	r.source.put("last", "")
	r.catchesUp()

	r.run.Kill()
	r.source.delete("last")
	r.workAndCompact()
	r.run = r.standby("run")
	r.source.put("stays", "")
	r.catchesUp()

	r.run.Kill()
	r.restart(func() {})
	r.source.delete("config")
	r.workAndCompact()
	r.standby("run")
	r.catchesUp()
	r.standby("verify").exits(0, "0 of 2 keys")
}

func TestStandbyOfAnEtcdWhoseUsersChangeBeforeRestarts(t *testing.T) {
	r, ctx := newRewindable(t, "etcd"), t.Context()
	login := []string{"--user=root:secret", "--from-user=root:secret"}
	for _, change := range []func(){
		func() { must(r.source.RoleAdd(ctx, "only")) },
		func() { must(r.source.RoleDelete(ctx, "only")) },
		func() {
			must(r.source.UserAdd(ctx, "root", "secret"))
			must(r.source.UserGrantRole(ctx, "root", "root"))
		},
		func() { must(r.source.AuthEnable(ctx)) },
		func() {
			start(t, "etcdctl", "--endpoints", r.source.address, login[0], "user", "add", "app:secret").exits(0)
		},
	} {
		r.run.Kill()
		change()
		r.restart(func() {})
		r.run = r.standby("run", login...)
		r.run.says("following")
		waittest.Until(t, "the users are copied", func() bool { return r.standby("verify", login...).State().Success() })
	}
}

// The proxy keeps its connection, and resumes the watch. The other history is written at an address that it lacks.
func TestStandbyBehindAProxy(t *testing.T) {
	r := newRewindable(t, "etcd")
	r.run.Kill()
	proxy, direct := porttest.Reserve(t), r.machine.address
	p := start(t, "etcd", "grpc-proxy", "start", "--endpoints", direct, "--listen-addr", proxy, "--data-dir", t.TempDir())
	r.run = r.target.standby("run", connect(p, proxy, nil), "--timeout=1m")
	r.source.put("config", "today")
	r.work(2)
	r.catchesUp()
	r.machine.address = porttest.Reserve(t)
	r.goBack()
	r.source.put("config", "other")
	r.work(5)
	r.source.put("config", "later")
	r.restart(func() { r.machine.address = direct })
	r.run.exits(1, "does not have the standby's history")
	r.keeps("config", "today")
}

func TestStandbyFollowsTheCompactionsOfEtcd(t *testing.T) {
	r := newRewindable(t, "etcd")
	r.work(20)
	r.catchesUp()
	r.run.Kill()
	start(t, "kiloraft", "settings", "set", "etcd.compaction", "off", "--endpoints", r.target.address).exits(0)
	compacted := r.source.revision() - 7
	must(r.source.Compact(t.Context(), compacted))
	r.standby("run")
	want := regexp.MustCompile(fmt.Sprintf(`"compacted_revision": ?%d\b`, compacted))
	waittest.Until(t, "the standby compacts", func() bool {
		status := start(t, "kiloraft", "status", "-o", "json", "--endpoints", r.target.address)
		status.State()
		return want.MatchString(status.Log())
	})
	must(r.target.Get(t.Context(), "busy", clientv3.WithSerializable(), clientv3.WithRev(compacted-1))) // is retained
}
