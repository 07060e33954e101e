// Package migration moves data between real processes of etcd and Kiloraft, with the commands of docs/etcd/migrating.md.
// KILORAFT names the binary, and SUITES_BIN the folder of etcd, etcdctl and etcdutl.
package migration

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// process is a program that is killed at the end of the test.
type process struct {
	*subprocess.Process
	t   *testing.T
	cmd *exec.Cmd
}

func start(t *testing.T, program string, args ...string) *process {
	t.Helper()
	if os.Getenv("KILORAFT") == "" || os.Getenv("SUITES_BIN") == "" {
		t.Fatal("KILORAFT or SUITES_BIN is not set; run `make etcd-suites`")
	}
	path := filepath.Join(os.Getenv("SUITES_BIN"), program)
	if program == "kiloraft" {
		path = os.Getenv("KILORAFT")
	}
	cmd := subprocess.Command(t.Context(), path, args...)
	return &process{subprocess.StartInTest(t, cmd), t, cmd}
}

func (p *process) signal(s os.Signal) { must(0, p.Signal(s)) }

func (p *process) says(text string) {
	p.t.Helper()
	if _, err := p.AwaitLog(time.Minute, text); err != nil {
		p.t.Fatal(err)
	}
}

// exits waits for the end, and checks the exit code and parts of the output.
func (p *process) exits(code int, texts ...string) {
	p.t.Helper()
	defer time.AfterFunc(time.Minute, p.Kill).Stop()
	state := p.State()
	missing := slices.DeleteFunc(texts, func(text string) bool { return strings.Contains(p.Log(), text) })
	if state.ExitCode() != code || len(missing) > 0 {
		p.t.Fatalf("%v: %v, want %d; missing in the output: %q", p.cmd, state, code, missing)
	}
}

// store is a running etcd or Kiloraft.
type store struct {
	*process
	*clientv3.Client
	address string
}

func connect(p *process, address string, secure *tls.Config) *store {
	waittest.Until(p.t, address+" listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	c := must(clientv3.New(clientv3.Config{Endpoints: []string{address}, TLS: secure, Logger: zap.NewNop(), MaxCallSendMsgSize: 64 << 20}))
	p.t.Cleanup(func() { _ = c.Close() })
	s := &store{p, c, address}
	if _, err := c.Get(p.t.Context(), "any"); err != nil && !errors.Is(err, rpctypes.ErrUserEmpty) {
		p.t.Fatal(err)
	}
	return s
}

func startEtcd(t *testing.T, flags ...string) *store {
	address := porttest.Reserve(t)
	return connect(etcdAt(t, "http://"+address, flags...), address, nil)
}

func etcdAt(t *testing.T, url string, flags ...string) *process {
	return start(t, "etcd", append([]string{"--data-dir", t.TempDir(), "--listen-client-urls", url, "--advertise-client-urls", url,
		"--listen-peer-urls", "http://" + porttest.Reserve(t), "--log-level=error", "--heartbeat-interval=20", "--election-timeout=200",
		"--max-request-bytes=20000000", "--max-txn-ops=5000"}, flags...)...)
}

func startKiloraft(t *testing.T, shards int, initFlags ...string) *store {
	address := porttest.Reserve(t)
	p := start(t, "kiloraft", "start", "--insecure", "--memory=64MiB", "--http=", "--store", t.TempDir(), "--listen", address)
	start(t, "kiloraft", append([]string{"init", "--endpoints", address, "--shards", fmt.Sprint(shards), "--timeout=1m"}, initFlags...)...).exits(0)
	start(t, "kiloraft", "status", "--wait", "--endpoints", address).exits(0)
	return connect(p, address, nil)
}

func (s *store) importEtcd(flags ...string) *process {
	return start(s.t, "kiloraft", append([]string{"import", "etcd", "--into", s.address}, flags...)...)
}

func (s *store) saveSnapshot(flags ...string) string {
	file := filepath.Join(s.t.TempDir(), "snapshot.db")
	start(s.t, "etcdctl", append([]string{"--endpoints", s.address, "snapshot", "save", file}, flags...)...).exits(0)
	return file
}

func (s *store) revision() int64                  { return must(s.Get(s.t.Context(), "any")).Header.Revision }
func (s *store) grant(ttl int64) clientv3.LeaseID { return must(s.Grant(s.t.Context(), ttl)).ID }
func (s *store) has(key string) bool              { return must(s.Get(s.t.Context(), key)).Count > 0 }
func (s *store) put(key, value string, opts ...clientv3.OpOption) {
	s.do(clientv3.OpPut(key, value, opts...))
}
func (s *store) delete(key string, opts ...clientv3.OpOption) { s.do(clientv3.OpDelete(key, opts...)) }
func (s *store) do(ops ...clientv3.Op)                        { must(s.Txn(s.t.Context()).Then(ops...).Commit()) }

func (s *store) keys(prefix string) []*mvccpb.KeyValue {
	return must(s.Get(s.t.Context(), prefix, clientv3.WithPrefix())).Kvs
}

// fill writes keys with a history, and leases. Its last write is a delete.
func (s *store) fill() {
	for round := range 12 {
		var ops []clientv3.Op
		for i := range 100 {
			ops = append(ops, clientv3.OpPut(string([]byte{byte(i * 5 / 2), byte(i * 77), byte(20 - round)}), fmt.Sprint(i)))
		}
		s.do(ops...)
	}
	s.queueUp("lock/")
	s.grant(777)
	for _, key := range []string{"\x00", "\xff\xff", "again", "deleted", "changed"} {
		s.put(key, "")
	}
	s.put("changed", strings.Repeat("large", 200_000))
	s.delete("again")
	s.put("again", "second life")
	s.delete("deleted")
}

// queueUp creates keys as the waiters of a lock do, against the order of keys.
func (s *store) queueUp(prefix string) {
	for i := range 5 {
		s.put(fmt.Sprint(prefix, 9-i), "", clientv3.WithLease(s.grant(int64(600+i))))
	}
	s.put(prefix+"9", "proclaimed", clientv3.WithIgnoreLease())
}

// content describes keys, values and leases.
func (s *store) content(withRevisions bool) (lines []string) {
	for _, kv := range s.keys("") {
		lines = append(lines, fmt.Sprintf("%q %.8x lease %x", kv.Key, sha256.Sum256(kv.Value), kv.Lease))
		if withRevisions {
			lines = append(lines, fmt.Sprintf("%q created %d modified %d version %d", kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version))
		}
	}
	for _, l := range must(s.Leases(s.t.Context())).Leases {
		lines = append(lines, fmt.Sprintf("lease %x for %d s", l.ID, must(s.TimeToLive(s.t.Context(), l.ID)).GrantedTTL))
	}
	slices.Sort(lines)
	return lines
}

func checkSame(t *testing.T, source, target []string) {
	t.Helper()
	for i := range min(len(source), len(target)) {
		if source[i] != target[i] {
			t.Fatalf("the source has %s, the target %s", source[i], target[i])
		}
	}
	if len(source) != len(target) {
		t.Fatalf("the source has %d keys and leases, the target %d", len(source), len(target))
	}
}

// checkImported checks the content, and the order of create revisions.
func checkImported(t *testing.T, source, target *store) {
	t.Helper()
	checkSame(t, source.content(false), target.content(false))
	before, after := source.keys(""), target.keys("")
	for i, a := range before {
		if b := after[i]; b.CreateRevision <= 1e9 && b.CreateRevision != a.CreateRevision || b.ModRevision <= 1e9 && b.ModRevision != a.ModRevision {
			t.Fatalf("%q has revisions that are neither new nor etcd's: created at %d, modified at %d", a.Key, b.CreateRevision, b.ModRevision)
		}
		for j, b := range before {
			order := cmp.Compare(after[i].CreateRevision, after[j].CreateRevision)
			compete := a.Lease != 0 && b.Lease != 0 && a.Lease != b.Lease
			if a.CreateRevision < b.CreateRevision && (order > 0 || order == 0 && compete) {
				t.Fatalf("%q is no longer older than %q", a.Key, b.Key)
			}
		}
	}
}
