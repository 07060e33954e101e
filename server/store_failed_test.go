package server

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

const inChild, survived = "TEST_IN_CHILD", 42

// runInChild runs the test in a process of its own, because an abandoned store keeps its goroutines.
func runInChild(t *testing.T) {
	t.Parallel()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
	child.Env = append(os.Environ(), inChild+"=1", "TMPDIR="+t.TempDir())
	if output, err := child.CombinedOutput(); child.ProcessState.ExitCode() != survived {
		t.Errorf("%v:\n%s", err, output)
	}
}

func TestAStopDoesNotWaitForADeletedDirectory(t *testing.T) {
	cputest.Long(t)
	if os.Getenv(inChild) == "" {
		runInChild(t)
		return
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ready, failures := make(chan struct{}), make(chan error, 1)
	cfg := Config{Store: t.TempDir(), Listen: porttest.Reserve(t), Insecure: true, MemoryBytes: 32 << 20,
		InitialShards: 1, Logger: slog.Default(), Ready: func(storage.Identity) { close(ready) },
		StoreFailed: func(err error) { failures <- err }}
	go func() { failures <- Run(ctx, cfg) }()
	<-ready
	c := succeed(client.Open(ctx, client.Options{Endpoints: []string{cfg.Listen}, Timeout: time.Second}))
	err := os.RemoveAll(cfg.Store)
	for err == nil { // until a write waits for the directory
		_, err = c.Put(ctx, []byte("k"), nil)
	}
	stop()
	select {
	case <-failures:
		os.Exit(survived)
	case <-time.After(15 * time.Second): // half of the wait without a stop
		t.Error("the node still waits")
		os.Exit(1)
	}
}

func TestStoreFailedKeepsTheProcess(t *testing.T) {
	if os.Getenv(inChild) == "" {
		runInChild(t)
		return
	}
	var broken atomic.Bool
	failures := make(chan error, 1)
	kv := etcdpb.NewKVClient(startServerWith(t, 1, func(c *Config) {
		c.StoreFailed = func(err error) { failures <- err }
		c.disk = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken.Load() && op.Kind == errorfs.OpFileSyncData {
				return syscall.EIO
			}
			return nil
		}))
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	succeed(kv.Put(ctx, &etcdpb.PutRequest{Key: []byte("a")}))
	broken.Store(true)
	_, putErr := kv.Put(ctx, &etcdpb.PutRequest{Key: []byte("b")})
	failure := <-failures
	_, getErr := kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte("a")})
	if status.Code(putErr) != codes.Unavailable || status.Code(getErr) != codes.Unavailable || !errors.Is(failure, syscall.EIO) {
		t.Errorf("the put: %v; a later get: %v; the failure: %v", putErr, getErr, failure)
		os.Exit(1)
	}
	os.Exit(survived)
}
