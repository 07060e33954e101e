package server

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// runWithInitialShards runs a node until ask returns.
func runWithInitialShards(t *testing.T, c Config, ask func(ctx context.Context, cluster pb.ClusterClient, ready <-chan storage.Identity)) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ready, ended := make(chan storage.Identity, 1), make(chan struct{})
	c.Ready = func(id storage.Identity) { ready <- id }
	go func() {
		defer close(ended)
		defer close(ready)
		if err := Run(ctx, c); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}()
	defer func() { cancel(); <-ended }()
	conn := dial(t, c.Listen, insecure.NewCredentials(), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	defer conn.Close()
	ask(ctx, pb.NewClusterClient(conn), ready)
}

func TestInitialShardsFoundAClusterOnce(t *testing.T) {
	c := testConfig(t)
	var founded []byte
	for _, c.InitialShards = range []int{3, 5} {
		runWithInitialShards(t, c, func(ctx context.Context, cluster pb.ClusterClient, ready <-chan storage.Identity) {
			if id := <-ready; founded == nil {
				founded = id.Cluster[:]
			}
			s, err := cluster.Status(ctx, &pb.StatusRequest{})
			if err != nil || s.Shards != 4 || !bytes.Equal(s.ClusterId, founded) { // with the meta shard
				t.Errorf("with %d: %d shards in cluster %x, want 4 in %x; %v", c.InitialShards, s.GetShards(), s.GetClusterId(), founded, err)
			}
		})
	}
}

func TestInitialShardsFoundNothingWithJoin(t *testing.T) {
	c := testConfig(t, porttest.Reserve(t))
	c.InitialShards = 3
	runWithInitialShards(t, c, func(ctx context.Context, cluster pb.ClusterClient, _ <-chan storage.Identity) {
		if info, err := cluster.Info(ctx, &pb.InfoRequest{}); err != nil || info.Uninitialized == nil {
			t.Errorf("%v, %v", info, err)
		}
	})
}

func TestInitialShardsOutOfBounds(t *testing.T) {
	for _, shards := range []int{-1, 1 << 20} {
		err := Run(t.Context(), Config{Store: t.TempDir(), Listen: porttest.Reserve(t), Insecure: true, Logger: slog.New(slog.DiscardHandler), InitialShards: shards})
		if _, ok := errors.AsType[*shard.InvalidError](err); !ok {
			t.Errorf("%d shards: %v", shards, err)
		}
	}
}
