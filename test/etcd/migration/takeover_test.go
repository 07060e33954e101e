package migration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// machine has one set of flags, with which etcd and Kiloraft are started in turn.
type machine struct {
	*process
	t                             *testing.T
	name, dir, address, peer, all string
}

func newMachines(t *testing.T, n int) (machines []*machine) {
	var list []string
	for i := range n {
		m := &machine{t: t, name: fmt.Sprint("m", i), dir: filepath.Join(t.TempDir(), "data"),
			address: porttest.Reserve(t), peer: "http://" + porttest.Reserve(t)}
		machines, list = append(machines, m), append(list, m.name+"="+m.peer)
	}
	for _, m := range machines {
		m.all = strings.Join(list, ",")
	}
	return machines
}

func (m *machine) identity() []string {
	return []string{"--name", m.name, "--data-dir", m.dir, "--initial-cluster", m.all,
		"--initial-advertise-peer-urls", m.peer}
}

// run starts "etcd" or "kiloraft".
func (m *machine) run(program string, flags ...string) *process {
	flags = append(append(m.identity(), "--listen-peer-urls", m.peer, "--listen-client-urls", "http://"+m.address,
		"--advertise-client-urls", "http://"+m.address), flags...)
	if program == "kiloraft" {
		flags = append([]string{"etcd", "--memory=64MiB"}, flags...)
	}
	m.process = start(m.t, program, flags...)
	return m.process
}

// runAll returns the first machine, once all are ready.
func runAll(program string, machines ...*machine) *store {
	for _, m := range machines {
		m.run(program)
	}
	for _, m := range machines {
		m.says("ready to serve client requests")
	}
	return connect(machines[0].process, machines[0].address, nil)
}

func stopAll(machines ...*machine) {
	for _, m := range machines {
		m.signal(syscall.SIGTERM)
		m.State()
	}
}

func (m *machine) restore(snapshot string, flags ...string) {
	must(0, os.RemoveAll(m.dir))
	start(m.t, "etcdutl", append([]string{"snapshot", "restore", snapshot}, append(flags, m.identity()...)...)...).exits(0)
}

func TestTakeoverLoadsTheMostAdvancedMember(t *testing.T) {
	machines := newMachines(t, 3)
	source := runAll("etcd", machines...)
	stopAll(machines[2])
	source.fill()
	want := source.content(true)
	stopAll(machines[:2]...)

	target := runAll("kiloraft", machines[2], machines[1], machines[0])
	checkSame(t, want, target.content(true))
	target.put("new", "")
	for _, m := range must(target.MemberList(t.Context())).Members {
		if !strings.Contains(machines[0].all, m.Name+"="+m.PeerURLs[0]) {
			t.Errorf("the member %v is not etcd's", m)
		}
	}
	stopAll(machines...)
	for _, m := range machines {
		must(os.Stat(filepath.Join(m.dir, "member/snap/db.etcd")))
		if m.run("etcd").State().Success() {
			t.Errorf("etcd has started on %s", m.name)
		}
	}
	if !runAll("kiloraft", machines...).has("new") {
		t.Error("the second start has lost a key")
	}
}

func TestTakeoverRefusesAnEtcdThatRunsOrWasKilled(t *testing.T) {
	m := newMachines(t, 1)[0]
	etcd := m.run("etcd", "--backend-batch-interval=1h")
	connect(etcd, m.address, nil).put("only in the log", "")
	m.run("kiloraft").exits(1, "an etcd is running on it")
	etcd.Kill()
	m.run("kiloraft").exits(1, "stop it with SIGTERM")

	runAll("etcd", m).put("any", "")
	stopAll(m)
	if !runAll("kiloraft", m).has("only in the log") {
		t.Error("the key is lost")
	}
}

func TestTakeoverOfRestoredSnapshots(t *testing.T) {
	machines := newMachines(t, 3)
	a, b, c := machines[0], machines[1], machines[2]
	source := runAll("kiloraft", machines...)
	source.put("first", "")
	first := source.saveSnapshot()
	source.put("second", "")
	second := source.saveSnapshot()

	stopAll(a)
	a.restore(first)
	a.run("kiloraft").exits(1, "the cluster was not founded from it")
	stopAll(b, c)
	b.restore(second)
	c.restore(first)
	a.run("kiloraft")
	c.run("kiloraft")
	b.run("kiloraft").says("restore one snapshot on all")
	stopAll(machines...)
	b.restore(first)
	if target := runAll("kiloraft", machines...); !target.has("first") || target.has("second") {
		t.Errorf("after the restore: %v", target.keys(""))
	}
}

// Kiloraft is killed later and later. It never serves an anonymous client, because etcd had authentication on.
func TestTakeoverResumesAfterAKill(t *testing.T) {
	m := newMachines(t, 1)[0]
	source := runAll("etcd", m)
	source.fill()
	want := source.content(true)
	must(source.UserAdd(t.Context(), "root", "secret"))
	must(source.UserGrantRole(t.Context(), "root", "root"))
	must(source.AuthEnable(t.Context()))
	stopAll(m)

	for life, ready := time.Duration(0), false; !ready; life += life/8 + 5*time.Millisecond {
		p := m.run("kiloraft")
		ctx, cancel := context.WithTimeout(t.Context(), life)
		if _, err := source.Get(ctx, "again"); err == nil {
			t.Fatal("a client without a user was served")
		}
		<-ctx.Done()
		cancel()
		p.Kill()
		if ready = strings.Contains(p.Log(), "ready to serve"); p.State().Exited() {
			t.Fatal(p.Log())
		}
	}
	target := runAll("kiloraft", m)
	if _, err := target.Get(t.Context(), "again"); err != rpctypes.ErrUserEmpty {
		t.Errorf("a client without a user gets %v", err)
	}
	target.Client = must(clientv3.New(clientv3.Config{Endpoints: []string{m.address},
		Username: "root", Password: "secret"}))
	defer target.Close()
	checkSame(t, want, target.content(true))
}

func TestTakeoverRefusesAStoreThatEtcdHasOvertaken(t *testing.T) {
	m := newMachines(t, 1)[0]
	runAll("etcd", m).put("a", "")
	stopAll(m)
	runAll("kiloraft", m)
	stopAll(m)
	db := filepath.Join(m.dir, "member/snap/db")
	must(0, os.Rename(db+".etcd", db))
	runAll("etcd", m).put("b", "")
	stopAll(m)

	m.run("kiloraft").exits(1, "remove member/kiloraft")
	must(0, os.RemoveAll(filepath.Join(m.dir, "member/kiloraft")))
	if !runAll("kiloraft", m).has("b") {
		t.Error("the key is lost")
	}
}

func TestCheckReadsAnEtcdThatRuns(t *testing.T) {
	m, walDir := newMachines(t, 1)[0], filepath.Join(t.TempDir(), "fast")
	flags := []string{"--wal-dir", walDir, "--max-request-bytes=9000000", "--backend-batch-limit=1"}
	etcd := m.run("etcd", flags...)
	source := connect(etcd, m.address, nil)
	source.put("kept", "")
	source.put("large", strings.Repeat("x", 5<<20))
	files := must(filepath.Glob(m.dir + "/*/*"))
	m.run("kiloraft", append(flags, "--check", "--host-whitelist=a")...).exits(1, "not supported", `key "large"`)
	source.delete("large")
	m.run("kiloraft", append(flags, "--check")...).exits(0, "has 1 key", "pause", "space", "does not use bbolt")
	checkSame(t, files, must(filepath.Glob(m.dir+"/*/*")))

	m.process = etcd
	stopAll(m)
	m.run("kiloraft", flags...).says("ready to serve")
	if !connect(m.process, m.address, nil).has("kept") {
		t.Error("the key is lost")
	}
}

func TestTakeoverKeepsTheCertificateOfAutoTLS(t *testing.T) {
	m := newMachines(t, 1)[0]
	trusted := x509.NewCertPool()
	for _, program := range []string{"etcd", "kiloraft", "kiloraft"} {
		m.run(program, "--auto-tls", "--listen-client-urls", "https://"+m.address).says("ready to serve")
		trusted.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(m.dir, "fixtures/client/cert.pem"))))
		must(0, must(tls.Dial("tcp", m.address, &tls.Config{RootCAs: trusted})).Close())
		stopAll(m)
	}
}
