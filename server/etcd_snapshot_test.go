package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/etcdapi"
)

// snapshotMember is a real node's Member with another disk and another retention.
type snapshotMember struct {
	etcdapi.Member
	dir            string
	room, estimate uint64
	afterKey       func() // is called after each key that is scanned
}

func (m *snapshotMember) StoreDir() string               { return m.dir }
func (m *snapshotMember) CanSpareDisk(bytes uint64) bool { return bytes <= m.room }
func (m *snapshotMember) ClusterSize(context.Context) (keys, bytes uint64, err error) {
	return 0, m.estimate, nil
}

// Retention has always passed, so each key is read at another revision.
func (m *snapshotMember) Retention() time.Duration {
	m.afterKey()
	return 0
}

// save returns the path of a snapshot.
func (m *snapshotMember) save(t *testing.T, cfg etcdapi.Config) (string, error) {
	m.Member, m.dir = cfg.Member, t.TempDir()
	cfg.Member = m
	response, err := serveEtcdAPI(t, cfg).SnapshotWithVersion(t.Context())
	if err != nil {
		return "", err
	}
	path := filepath.Join(m.dir, "snapshot.db")
	return path, os.WriteFile(path, succeed(io.ReadAll(response.Snapshot)), 0o600)
}

func TestEtcdSnapshot(t *testing.T) {
	log := &logWatcher{}
	var cfg etcdapi.Config
	address := addressOf(startServerWith(t, 2, func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(log, nil))
		copyEtcdConfig(c, &cfg)
	}))
	etcd, ctx := etcdClient(t, address), t.Context()
	c := succeed(client.Open(ctx, client.Options{Endpoints: []string{address}}))
	defer c.Close()
	key := func(i int) string { return string([]byte{byte(1 + 25*(i%10))}) }
	for i := range 10 {
		succeed(etcd.Put(ctx, key(i), strings.Repeat("v", 100<<10)))
	}

	t.Run("is logged", func(t *testing.T) {
		for _, line := range []string{`reading" size="1`, `sending" size="1`, `sent" size="1`} {
			logged := log.waitFor("etcd snapshot: " + line)
			succeed(io.Copy(io.Discard, succeed(etcd.SnapshotWithVersion(ctx)).Snapshot))
			select {
			case <-logged:
			case <-time.After(time.Minute):
				t.Fatalf("the log lacks %s", line)
			}
		}
	})

	t.Run("needs room", func(t *testing.T) {
		for estimate, readsKeys := range map[uint64]bool{1 << 30: false, 0: true} {
			var read atomic.Bool
			_, err := (&snapshotMember{room: 1000, estimate: estimate, afterKey: func() { read.Store(true) }}).save(t, cfg)
			if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "no room for a snapshot of about 1") || read.Load() != readsKeys {
				t.Errorf("with an estimate of %d bytes: %v; keys were read: %v", estimate, err, read.Load())
			}
		}
	})

	t.Run("outlasts the retention", func(t *testing.T) {
		lease, round := succeed(etcd.Grant(ctx, 600)).ID, 0
		before := succeed(c.Revision(ctx))
		path := succeed((&snapshotMember{room: 1 << 30, afterKey: func() {
			round++ // writes land on both sides of the cursor, and on it
			succeed(etcd.Put(ctx, key(3*round), fmt.Sprint(round), clientv3.WithLease(lease)))
			succeed(etcd.Delete(ctx, key(7*round+1)))
			succeed(etcd.Put(ctx, key(round-1), "just read"))
		}}).save(t, cfg))
		r := succeed(etcdsnapshot.Open(ctx, path, etcdsnapshot.Options{}))
		defer r.Close()
		want := succeed(etcd.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(r.Revision))).Kvs
		succeed(0, r.Keys(ctx, func(kv *mvccpb.KeyValue) error {
			if len(want) == 0 || !proto.Equal(kv, want[0]) {
				t.Fatalf("the file has %q of revision %d, which the cluster has not at %d", kv.Key, kv.ModRevision, r.Revision)
			}
			want = want[1:]
			return nil
		}))
		if len(want) > 0 || r.Revision < int64(before)+10 || r.Leases[int64(lease)] != 600 {
			t.Errorf("at revision %d after %d: %d keys are missing; the leases are %v", r.Revision, before, len(want), r.Leases)
		}
	})
}
