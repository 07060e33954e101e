package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// awaitStatus asks for the cluster's status until it is as wanted.
func awaitStatus(t *testing.T, cluster pb.ClusterClient, what string, wanted func(*pb.StatusResponse) bool) (s *pb.StatusResponse) {
	t.Helper()
	waittest.Eventually(t, what, func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // a call waits for a disk that is not known to hang yet
		defer cancel()
		if s, err = cluster.Status(ctx, &pb.StatusRequest{}); err == nil && !wanted(s) {
			return fmt.Errorf("the problems are %q", s.Problems)
		}
		return err
	})
	return s
}

// hangingFS is a disk whose syncs of the WAL and questions about free space wait while hanging is locked.
type hangingFS struct {
	vfs.FS
	hanging sync.RWMutex
}

func (fs *hangingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return &hangingFile{f, fs}, err
}

func (fs *hangingFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(old, name, c)
	return &hangingFile{f, fs}, err
}

func (fs *hangingFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	fs.hanging.RLock()
	defer fs.hanging.RUnlock()
	return fs.FS.GetDiskUsage(path)
}

type hangingFile struct {
	vfs.File
	fs *hangingFS
}

func (f *hangingFile) SyncData() error {
	f.fs.hanging.RLock()
	defer f.fs.hanging.RUnlock()
	return f.File.SyncData()
}

// startLeaderOn starts three nodes. The first has the disk, and leads all shards.
func startLeaderOn(t *testing.T, disk vfs.FS) *grpc.ClientConn {
	conn := startServerWith(t, 1, func(c *Config) { c.disk = disk })
	ctx := t.Context()
	for range 2 {
		runServer(t, testConfig(t, addressOf(conn)))
	}
	cluster := pb.NewClusterClient(conn)
	awaitStatus(t, cluster, "three voters", func(s *pb.StatusResponse) bool { return s.Healthy && s.Nodes == 3 })
	admin := pb.NewAdminClient(conn)
	if _, err := admin.SetSetting(ctx, &pb.SetSettingRequest{Name: "placement.paused", Value: "true"}); err != nil {
		t.Fatal(err)
	}
	awaitStatus(t, cluster, "node 1 leads both shards", func(s *pb.StatusResponse) bool {
		for id := range uint64(2) {
			_, _ = admin.TransferLeader(ctx, &pb.TransferLeaderRequest{Shard: id + 1, TargetNode: 1}) // the status tells
		}
		return s.NodeInfos[0].Leaders == 2
	})
	return conn
}

func TestLeadersLeaveADiskThatHangs(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	disk := &hangingFS{FS: vfs.Default}
	conn := startLeaderOn(t, disk)
	ctx, cluster, kv := t.Context(), pb.NewClusterClient(conn), etcdClient(t, addressOf(conn))
	disk.hanging.Lock()
	resume := sync.OnceFunc(disk.hanging.Unlock)
	defer resume()
	put := func(n int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // before the process ends
		defer cancel()
		if _, err := kv.Put(ctx, "key", fmt.Sprint(n)); err != nil {
			t.Fatalf("put %d: %v", n, err)
		}
	}
	put(1)
	awaitStatus(t, cluster, "node 1 leads nothing, and is named", func(s *pb.StatusResponse) bool {
		return s.NodeInfos[0].Leaders == 0 && !s.Healthy && slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, "the disk of node 1 has been hanging") })
	})
	put(2)
	if _, body, err := getHTTP("http://"+addressOf(conn)+"/readyz", nil); !strings.Contains(body, "disk of this node hangs") {
		t.Errorf("/readyz: %q, %v", body, err)
	}
	resume()
	put(3)
}

// A large write needs a new WAL, and all groups of the node wait for that. So it cannot hand its leaders over.
func TestWatchesLeaveANodeThatIsStuck(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	disk := &hangingFS{FS: vfs.Default}
	conn := startLeaderOn(t, disk)
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second) // before the process ends
	defer cancel()
	nodes := succeed(pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{})).NodeInfos
	stuck, other := etcdClient(t, addressOf(conn)), etcdClient(t, nodes[1].Address)
	watches := []clientv3.WatchChan{stuck.Watch(ctx, "key", clientv3.WithRev(1)), other.Watch(ctx, "key", clientv3.WithRev(1))}
	expect := func(value string) {
		t.Helper()
		for _, err := other.Put(ctx, "key", value); err != nil && ctx.Err() == nil; {
			_, err = other.Put(ctx, "key", value)
		}
		for i, w := range watches {
			if r := <-w; len(r.Events) == 0 || string(r.Events[0].Kv.Value) != value {
				t.Fatalf("the watch on node %d: %+v", i+1, r)
			}
		}
	}
	expect("before")
	disk.hanging.Lock()
	defer disk.hanging.Unlock()
	for i := range 16 {
		go func() { _, _ = stuck.Put(ctx, fmt.Sprint("large", i), strings.Repeat("x", 1<<20)) }()
	}
	awaitStatus(t, pb.NewClusterClient(other.ActiveConnection()), "others lead", func(s *pb.StatusResponse) bool {
		return s.NodeInfos[1].Leaders+s.NodeInfos[2].Leaders == 2
	})
	expect("after")
}

// crowdedFS is a disk of 1,000 GiB that other files fill to 81 %.
type crowdedFS struct{ vfs.FS }

func (crowdedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1000 << 30, UsedBytes: 810 << 30, AvailBytes: 190 << 30}, nil
}

func TestOtherFilesDoNotShortenTheRetention(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster := pb.NewClusterClient(startServerWith(t, 1, func(c *Config) { c.disk = crowdedFS{vfs.Default} }))
	s := awaitStatus(t, cluster, "the node has looked at its disk", func(s *pb.StatusResponse) bool { return s.Healthy && s.NodeInfos[0].UptimeSeconds > 1.5 })
	if gauges := s.NodeInfos[0].Gauges; gauges["disk_pressure"] != 0 || gauges["retention_seconds"] != 600 || len(s.Problems) > 0 {
		t.Errorf("pressure %v, a retention of %v s, problems %q", gauges["disk_pressure"], gauges["retention_seconds"], s.Problems)
	}
}
