package server

import (
	"context"
	"errors"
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
)

// An abandoned store keeps its goroutines, so the test has a process of its own.
func TestStoreFailedKeepsTheProcess(t *testing.T) {
	t.Parallel()
	const inChild, survived = "TEST_IN_CHILD", 42
	if os.Getenv(inChild) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		child.Env = append(os.Environ(), inChild+"=1", "TMPDIR="+t.TempDir())
		if output, err := child.CombinedOutput(); child.ProcessState.ExitCode() != survived {
			t.Errorf("%v:\n%s", err, output)
		}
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
