package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// harness is a cluster and a location.
type harness struct {
	*clustertest.Cluster
	t      *testing.T
	ctx    context.Context
	client *client.Client
	conn   grpc.ClientConnInterface
	admin  pb.AdminClient
	files  *locationtest.Memory
	store  string // of the last node
	random *rand.Rand
	newest client.Revision // after the last call of write
}

func newHarness(t *testing.T, cfg clustertest.Config) *harness {
	h := &harness{t: t, ctx: t.Context(), files: locationtest.NewMemory(), random: rand.New(rand.NewPCG(1, 2))}
	cfg.Change = func(node *server.Config) { h.store = node.Store }
	h.Cluster = clustertest.Start(t, cfg)
	h.client, h.conn = h.Client(), h.Conn()
	h.admin = pb.NewAdminClient(h.conn)
	return h
}

// must is for calls that fail only if the test is wrong.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (h *harness) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// intercept runs before each call of a process's services. The call fails with its error.
type intercept func(method string) error

type interceptedConn struct {
	grpc.ClientConnInterface
	before intercept
}

func (c interceptedConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	if err := c.before(method[strings.LastIndex(method, "/")+1:]); err != nil {
		return err
	}
	return c.ClientConnInterface.Invoke(ctx, method, request, response, options...)
}

func connect(cfg *Config, conn grpc.ClientConnInterface) {
	cfg.Admin, cfg.Cluster = pb.NewAdminClient(conn), pb.NewClusterClient(conn)
}

// config returns a configuration with short intervals and small files. Nothing is listed twice, and no standby loses patience.
func (h *harness) config(changes ...func(*Config)) Config {
	cfg := Config{Client: h.client, Location: h.files.Share(), Owner: "test", Log: slog.New(slog.NewTextHandler(h.t.Output(), nil)),
		Tuning: Tuning{Interval: 40 * time.Millisecond, IdleInterval: 200 * time.Millisecond, ListInterval: time.Hour, Takeover: time.Hour,
			Grace: time.Minute, FileBytes: 8 << 10}}
	connect(&cfg, h.conn)
	for _, change := range changes {
		change(&cfg)
	}
	return cfg
}

func once(cfg *Config)      { cfg.Once = true }
func impatient(cfg *Config) { cfg.Tuning.Takeover = 200 * time.Millisecond }

// running is a process in the background.
type running struct {
	h      *harness
	files  *locationtest.Memory
	cancel func()
	cut    atomic.Bool // it does not reach the services
	done   chan struct{}
	result Result
	err    error
}

func (h *harness) start(changes ...func(*Config)) *running {
	r := &running{h: h, files: h.files.Share(), done: make(chan struct{})}
	r.files.PageFiles = 8 // so that takeovers and audits skim
	cfg := h.config(func(cfg *Config) {
		cfg.Location = r.files
		connect(cfg, interceptedConn{h.conn, func(string) error {
			if r.cut.Load() {
				return client.ErrClosed
			}
			return nil
		}})
	})
	for _, change := range changes {
		change(&cfg)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() {
		defer close(r.done)
		r.result, r.err = Run(ctx, cfg)
	}()
	h.t.Cleanup(r.kill)
	return r
}

// kill ends the process without any further effect. It repeats no call that fails with ErrClosed.
func (r *running) kill() {
	r.files.Intercept(func(context.Context, locationtest.Operation) error { return client.ErrClosed })
	r.files.KillAfter(0)
	r.cut.Store(true)
	r.cancel()
	<-r.done
}

// stop is SIGTERM.
func (r *running) stop() Result {
	r.h.t.Helper()
	r.cancel()
	return r.wait()
}

func (r *running) wait() Result {
	r.h.t.Helper()
	<-r.done
	r.h.check(r.err)
	return r.result
}

// key spreads keys over the shards of a new cluster.
func key(n int) []byte { return fmt.Appendf([]byte{byte(n * 37)}, "/%d", n) }

// write makes some puts and deletes, and returns the last revision.
func (h *harness) write(n int) client.Revision {
	h.t.Helper()
	results := make(chan error, n)
	for range n {
		k, value := key(h.random.IntN(200)), bytes.Repeat([]byte{byte(h.random.Int())}, h.random.IntN(600))
		remove := h.random.IntN(5) == 0
		go func() {
			var err error
			if remove {
				_, err = h.client.Delete(h.ctx, k)
			} else {
				_, err = h.client.Put(h.ctx, k, value)
			}
			results <- err
		}()
	}
	for range n {
		h.check(<-results)
	}
	h.newest = must(h.client.Revision(h.ctx))
	return h.newest
}

func (h *harness) set(name, value string) {
	h.t.Helper()
	_, err := h.admin.SetSetting(h.ctx, &pb.SetSettingRequest{Name: name, Value: value})
	h.check(err)
}

// awaitRecord waits until the record has a property, and returns it.
func (h *harness) awaitRecord(what string, holds func(*pb.Backup) bool) (b *pb.Backup) {
	h.t.Helper()
	clustertest.Eventually(h.t, what, func() error {
		res, err := h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})
		if b = res.GetBackup(); err == nil && (b == nil || !holds(b)) {
			err = fmt.Errorf("the record is {%v}", b)
		}
		return err
	})
	return b
}

// awaitRestorable waits until the record says that all writes so far are restorable.
func (h *harness) awaitRestorable() *pb.Backup {
	h.t.Helper()
	now := time.Now().UnixNano()
	return h.awaitRecord("the backup has caught up", func(b *pb.Backup) bool { return b.RestorableUnixNanos > now })
}

// awaitCompacted writes until a revision cannot be read any more.
func (h *harness) awaitCompacted(r client.Revision) {
	h.t.Helper()
	clustertest.Eventually(h.t, "the revision is compacted", func() error {
		h.write(4)
		if _, _, err := h.client.ScanPage(h.ctx, client.ScanOptions{Revision: r}); !errors.Is(err, client.ErrCompacted) {
			return fmt.Errorf("a scan at %d: %v", r, err)
		}
		return nil
	})
}

func (h *harness) survey() *repository.Survey {
	return must(must(repository.Open(h.ctx, h.files, nil)).Survey(h.ctx))
}

// snapshot is the keys of a revision, as text.
type snapshot struct {
	revision client.Revision
	keys     []string
}

func (s *snapshot) add(kv client.KeyValue) {
	s.keys = append(s.keys, fmt.Sprintf("%q %d %+v %d %.4x", kv.Key, kv.Revision, kv.KeyMeta, len(kv.Value), kv.Value))
}

// read returns what the cluster has at a revision; 0 is the newest.
func (h *harness) read(r client.Revision) snapshot {
	h.t.Helper()
	for {
		s, failed := snapshot{revision: r}, error(nil)
		if r == 0 {
			s.revision = must(h.client.Revision(h.ctx))
		}
		for kv, err := range h.client.Scan(h.ctx, client.ScanOptions{Revision: s.revision}) {
			failed = err
			s.add(kv)
		}
		if r != 0 || !errors.Is(failed, client.ErrCompacted) { // some tests have a retention of a second
			h.check(failed)
			return s
		}
	}
}

// restore reads a goal back from the files.
func (h *harness) restore(goal repository.Goal) (*repository.Plan, snapshot, repository.Leases) {
	h.t.Helper()
	plan, err := must(repository.Open(h.ctx, h.files, nil)).Plan(h.ctx, goal, h.client.Cluster())
	h.check(err)
	reader, err := plan.Open(h.ctx, repository.ReadOptions{TempDir: h.t.TempDir()})
	h.check(err)
	defer reader.Close()
	s := snapshot{revision: plan.Revision}
	for kv, err := range reader.Keys(h.ctx, nil, nil) {
		h.check(err)
		s.add(kv)
	}
	leases, err := reader.Leases(h.ctx)
	h.check(err)
	return plan, s, leases
}

// expect checks that a chain restores what the cluster had.
func (h *harness) expect(chain string, want snapshot) {
	h.t.Helper()
	_, got, _ := h.restore(repository.Goal{Chain: repository.ChainID(chain), Revision: want.revision})
	for i := range max(len(got.keys), len(want.keys)) {
		if i >= len(got.keys) || i >= len(want.keys) || got.keys[i] != want.keys[i] {
			h.t.Fatalf("revision %d: %d keys are restored, the cluster has %d; the first difference: %q, want %q",
				want.revision, len(got.keys), len(want.keys), got.keys[i:min(i+1, len(got.keys))], want.keys[i:min(i+1, len(want.keys))])
		}
	}
}

// expectWhole checks that the files are one chain without damage, up to the newest revision, and compares some revisions.
func (h *harness) expectWhole() {
	h.t.Helper()
	h.verify()
	windows := h.survey().Windows()
	if len(windows) != 1 || windows[0].Last < h.newest {
		h.t.Fatalf("restorable are %v; want one window up to %d", windows, h.newest)
	}
	w := windows[0]
	for _, r := range []client.Revision{w.First, w.First + client.Revision(h.random.Uint64N(uint64(w.Last-w.First)+1)), w.Last} {
		h.expect("", h.read(r))
	}
}

func (h *harness) verify() {
	h.t.Helper()
	report, err := must(repository.Open(h.ctx, h.files, nil)).Verify(h.ctx, repository.VerifyOptions{})
	if len(h.survey().Windows()) == 0 && len(report.Problems) == 1 {
		return // that nothing is restorable yet
	}
	if err != nil || len(report.Problems) > 0 {
		h.t.Fatalf("verify: %v, %v", report.Problems, err)
	}
}
