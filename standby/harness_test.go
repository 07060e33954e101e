package standby

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
)

// site is a cluster of real nodes.
type site struct {
	*Cluster
	t       *testing.T
	ctx     context.Context
	running *clustertest.Cluster
	conn    grpc.ClientConnInterface
}

func newSite(t *testing.T, cfg clustertest.Config) *site {
	return dialSite(t, clustertest.Start(t, cfg))
}

func dialSite(t *testing.T, c *clustertest.Cluster) *site {
	dialed := new(Connections)
	dialer := router.NewGRPCDialer(nil, dialed.DialOption(), api.ForBackup()) // as the commands do
	keys := must(client.Open(t.Context(), client.Options{Endpoints: c.Endpoints, Dialer: dialer, DialTimeout: time.Minute,
		Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { _ = keys.Close() })
	s := &site{t: t, ctx: t.Context(), running: c, conn: c.Conn(dialed.DialOption())}
	s.Cluster = NewCluster(c.Endpoints[0], s.conn, keys, dialed, func() {})
	return s
}

func newPair(t *testing.T) (source, standby *site) {
	return newSite(t, clustertest.Config{Shards: 3}), newSite(t, clustertest.Config{Shards: 2, Standby: true})
}

// must is for calls that do not fail under a planted bug.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) refuses(err error, text string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		s.t.Fatalf("got %v, want %q", err, text)
	}
}

func (s *site) put(key, value string, options ...client.CallOption) shard.Revision {
	return must(s.keys.Put(s.ctx, []byte(key), []byte(value), options...))
}

// fill writes more than one piece, into all shards.
func (s *site) fill() {
	for i := range 30 {
		s.put(string([]byte{byte(i * 8), 'f'}), strings.Repeat("v", 100_000))
	}
}

func (s *site) takesWrites() bool {
	_, err := s.keys.Put(s.ctx, []byte("probe"), nil)
	if !errors.Is(err, shard.ErrStandby) {
		s.check(err)
	}
	return err == nil
}

func (s *site) from(source Source) Config {
	return Config{Standby: s.Cluster, Connect: func(context.Context) (Source, error) { return source, nil },
		Log: slog.New(slog.NewTextHandler(s.t.Output(), nil)), Say: func(string) {},
		Progress: func() (func(int64, int64), func()) { return func(int64, int64) {}, func() {} }}
}

// run follows until the result is called.
func (s *site) run(source Source) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, s.from(source)); err != nil && ctx.Err() == nil {
			s.t.Error(err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return stop
}

func (s *site) session(source Source) *session {
	return must(newSession(s.ctx, newHistory(s.from(source), source), must(s.settled(s.ctx))))
}

// catchUp follows up to the source's newest revision.
func (s *site) catchUp(source Source) {
	s.t.Helper()
	session, newest := s.session(source), must(source.revision(s.ctx))
	s.check(session.follow(s.ctx, func() bool { return session.position() >= newest }))
}

func (s *site) await(revision shard.Revision) {
	waittest.Until(s.t, "the standby has caught up", func() bool {
		status, err := readWhole(s.ctx, s.Cluster)
		return err == nil && positionOf(status) >= revision
	})
}

func (s *site) rows(at shard.Revision) (all []string) {
	for kv, err := range s.keys.Scan(s.ctx, client.ScanOptions{Revision: at}) {
		s.check(err)
		all = append(all, fmt.Sprintf("%.20q: %s", kv.Key, describeRow(shard.Row(kv))))
	}
	return all
}

// expectSame compares at the position, without Verify.
func (s *site) expectSame(source *site) {
	s.t.Helper()
	at := positionOf(must(s.settled(s.ctx)))
	got, want, count := s.rows(at), source.rows(at), must(s.count(s.ctx, at))
	if !slices.Equal(got, want) || int(count) != len(want) {
		s.t.Fatalf("revision %d: counted %d\n got %q\nwant %q", at, count, got, want)
	}
}

// crash lets a process make some changes, loses the answer to the last, and then fails all its calls.
type crash struct {
	grpc.ClientConnInterface
	left    *atomic.Int32
	methods []string // that count as changes
}

var errCrashed = errors.New("crashed")

func (c crash) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	if c.left.Load() <= 0 {
		return errCrashed
	}
	err := c.ClientConnInterface.Invoke(ctx, method, q, r, options...)
	if slices.Contains(c.methods, method) && c.left.Add(-1) <= 0 {
		return errCrashed
	}
	return err
}

func (s *site) crashing(source *site, changes int, methods ...string) Config {
	left := new(atomic.Int32)
	left.Store(int32(changes))
	cfg := s.from(NewCluster(source.name, crash{source.conn, left, methods}, source.keys, source.dialed, func() {}))
	cfg.Standby = NewCluster(s.name, crash{s.conn, left, methods}, s.keys, s.dialed, func() {})
	return cfg
}
