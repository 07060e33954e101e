package takeover

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// watchedConn calls before with each request.
type watchedConn struct {
	grpc.ClientConnInterface
	before func(request any)
}

func (c watchedConn) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	c.before(q)
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.ClientConnInterface.Invoke(ctx, method, q, r, options...)
}

func filesWithAKey(t *testing.T) *Files {
	w, err := etcdsnapshot.NewWriter(t.TempDir(), func(int) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	var db bytes.Buffer
	addErr := w.AddKey(&mvccpb.KeyValue{Key: []byte("k"), CreateRevision: 2, ModRevision: 2, Version: 1})
	_, err = w.Finish(t.Context(), 2)
	err = errors.Join(addErr, err, w.WriteDatabase(t.Context(), &db))
	sum, file := sha256.Sum256(db.Bytes()), filepath.Join(t.TempDir(), "db")
	err = errors.Join(err, os.WriteFile(file, append(db.Bytes(), sum[:]...), 0o600))
	r, openErr := etcdsnapshot.Open(t.Context(), file, etcdsnapshot.Options{})
	if err = errors.Join(err, openErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return &Files{db: r, log: slog.New(slog.DiscardHandler)}
}

func TestTheClusterEndsTheLoadWhileItIsResumed(t *testing.T) {
	for name, dryRun := range map[string]bool{"before the way is chosen": true, "while the keys are read": false} {
		t.Run(name, func(t *testing.T) {
			cluster, files := clustertest.Start(t, clustertest.Config{Shards: 1}), filesWithAKey(t)
			c, conn := cluster.Client(), cluster.Conn()
			ctx, crash := context.WithCancel(t.Context())
			defer crash()
			var end *pb.EndRestoreRequest
			err := files.Load(ctx, c, watchedConn{conn, func(request any) {
				if q, ok := request.(*pb.EndRestoreRequest); ok {
					end = q
					crash()
				}
			}})
			if !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			err = files.Load(t.Context(), c, watchedConn{conn, func(request any) {
				if q, ok := request.(*pb.BeginRestoreRequest); ok && q.DryRun == dryRun {
					if _, err := pb.NewAdminClient(conn).EndRestore(t.Context(), end); err != nil {
						t.Error(err)
					}
				}
			}})
			if _, getErr := c.Get(t.Context(), []byte("k")); err != nil || getErr != nil {
				t.Error(err, getErr)
			}
		})
	}
}
