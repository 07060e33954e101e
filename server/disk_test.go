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

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// awaitStatus asks for the cluster's status until it is as wanted.
func awaitStatus(t *testing.T, cluster pb.ClusterClient, what string, wanted func(*pb.StatusResponse) bool) *pb.StatusResponse {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // a call waits for a disk that is not known to hang yet
		s, err := cluster.Status(ctx, &pb.StatusRequest{})
		cancel()
		if err == nil && wanted(s) {
			return s
		}
		if time.Now().After(deadline) {
			t.Fatalf("never: %s; problems: %q, %v", what, s.GetProblems(), err)
		}
	}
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

func TestLeadersLeaveADiskThatHangs(t *testing.T) {
	t.Parallel()
	disk := &hangingFS{FS: vfs.Default}
	conn := startServerWith(t, 1, func(c *Config) { c.disk = disk })
	ctx := t.Context()
	for range 2 {
		runServer(t, testConfig(t, addressOf(conn)))
	}
	cluster, kv := pb.NewClusterClient(conn), etcdClient(t, addressOf(conn))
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
	resume()
	put(3)
}

// crowdedFS is a disk of 1,000 GiB that other files fill to 81 %.
type crowdedFS struct{ vfs.FS }

func (crowdedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1000 << 30, UsedBytes: 810 << 30, AvailBytes: 190 << 30}, nil
}

func TestOtherFilesDoNotShortenTheRetention(t *testing.T) {
	t.Parallel()
	cluster := pb.NewClusterClient(startServerWith(t, 1, func(c *Config) { c.disk = crowdedFS{vfs.Default} }))
	s := awaitStatus(t, cluster, "the node has looked at its disk", func(s *pb.StatusResponse) bool { return s.Healthy && s.NodeInfos[0].UptimeSeconds > 1.5 })
	if gauges := s.NodeInfos[0].Gauges; gauges["disk_pressure"] != 0 || gauges["retention_seconds"] != 600 || len(s.Problems) > 0 {
		t.Errorf("pressure %v, a retention of %v s, problems %q", gauges["disk_pressure"], gauges["retention_seconds"], s.Problems)
	}
}
