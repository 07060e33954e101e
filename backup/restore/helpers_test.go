package restore

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// password is that of every user. Clusters without authentication ignore it.
const password = "secret"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// site is a cluster, which the test uses as root, and the location of its backups.
type site struct {
	*clustertest.Cluster
	t     *testing.T
	root  *client.Client
	admin pb.AdminClient
	info  pb.ClusterClient
	auth  etcdpb.AuthClient
	files *locationtest.Memory
}

func newSite(t *testing.T, cfg clustertest.Config) *site {
	cluster := clustertest.Start(t, cfg)
	conn := cluster.ConnAs("root", password)
	return &site{Cluster: cluster, t: t, root: cluster.ClientAs("root", password), files: locationtest.NewMemory(),
		admin: pb.NewAdminClient(conn), info: pb.NewClusterClient(conn), auth: etcdpb.NewAuthClient(conn)}
}

func (s *site) put(key, value string, options ...client.CallOption) client.Revision {
	return must(s.root.Put(s.t.Context(), []byte(key), []byte(value), options...))
}

// fill puts count keys with a prefix, and values of 100 bytes.
func (s *site) fill(prefix string, count int) {
	puts := make([]client.BatchOp, count)
	for i := range puts {
		puts[i] = client.PutOp(fmt.Appendf(nil, "%s%05d", prefix, i), fmt.Appendf(nil, "%0100d", i))
	}
	for batch := range slices.Chunk(puts, 1+count/50) {
		must(s.root.Batch(s.t.Context(), client.BatchRequest{Then: batch}))
	}
}

func (s *site) deleteAll(prefix string) client.Revision {
	return must(s.root.DeleteRange(s.t.Context(), []byte(prefix), client.PrefixEnd([]byte(prefix)))).Revision
}

// scan returns the keys with a prefix at a revision; 0: the latest.
func (s *site) scan(prefix string, at client.Revision) (rows []client.KeyValue) {
	for kv, err := range s.root.Scan(s.t.Context(), client.ScanOptions{Start: []byte(prefix), End: client.PrefixEnd([]byte(prefix)), Revision: at}) {
		rows = append(rows, must(kv, err))
	}
	return rows
}

// expectKeys fails the test unless the cluster has exactly these rows, with their revisions, versions and leases.
func (s *site) expectKeys(want []client.KeyValue) {
	s.t.Helper()
	if got := s.scan("", 0); !reflect.DeepEqual(got, want) {
		s.t.Errorf("the cluster has %d keys, which differ from the %d that are expected", len(got), len(want))
	}
}

// backupConfig has small files, so that there are several.
func (s *site) backupConfig() backup.Config {
	return backup.Config{Client: s.root, Admin: s.admin, Cluster: s.info, Location: s.files, Log: slog.New(slog.DiscardHandler),
		Tuning: backup.Tuning{Interval: 20 * time.Millisecond, IdleInterval: 100 * time.Millisecond, FileBytes: 16 << 10}}
}

func (s *site) backUpOnce() {
	cfg := s.backupConfig()
	cfg.Once = true
	must(backup.Run(s.t.Context(), cfg))
}

// startBackup runs a continuous backup until the end of the test, and returns when it has caught up.
func (s *site) startBackup() {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if _, err := backup.Run(s.t.Context(), s.backupConfig()); err != nil {
			s.t.Error("the backup: ", err)
		}
	}()
	s.t.Cleanup(func() { <-ended })
	s.awaitBackup()
}

// awaitBackup returns the newest revision when that is restorable, and the newest time that is.
func (s *site) awaitBackup() (newest client.Revision, at time.Time) {
	ctx := s.t.Context()
	newest, asked := must(s.root.Revision(ctx)), time.Now()
	clustertest.Eventually(s.t, "the backup has caught up", func() error {
		r, err := repository.Open(ctx, s.files, nil)
		if err != nil {
			return err
		}
		windows := must(r.Survey(ctx)).Windows()
		if n := len(windows); n == 0 || windows[n-1].Last < newest || !windows[n-1].LastTime.After(asked) {
			return fmt.Errorf("it has %v, and the cluster is at %d", windows, newest)
		}
		at = windows[len(windows)-1].LastTime
		return nil
	})
	return newest, at
}

// hookedConn calls a function before each call, with the bare name of the method.
type hookedConn struct {
	grpc.ClientConnInterface
	before func(method string)
}

func (c hookedConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	c.before(path.Base(method))
	return c.ClientConnInterface.Invoke(ctx, method, request, response, options...)
}

// from returns the configuration of a restore into the cluster, without a user.
func (s *site) from(files *locationtest.Memory, goal repository.Goal) Config {
	conn := s.Conn()
	return Config{Target: bulkload.Target{Client: s.Client(), Admin: pb.NewAdminClient(conn), Cluster: pb.NewClusterClient(conn)},
		Repository: must(repository.Open(s.t.Context(), files, nil)), Goal: goal, Command: "restore it", TempDir: s.t.TempDir()}
}

func isRangeFile(name string) bool { return strings.Contains(name, "/range-") }

func rangeFiles(files *locationtest.Memory) []string {
	return slices.DeleteFunc(files.Names(""), func(name string) bool { return !isRangeFile(name) })
}
