package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// watchful is a process that evicts after 600 ms.
func watchful(name string) func(*Config) {
	return func(cfg *Config) {
		cfg.Owner = name
		cfg.Tuning.Takeover, cfg.Tuning.IdleInterval = 400*time.Millisecond, 200*time.Millisecond
		cfg.Tuning.ListInterval, cfg.Tuning.Grace = 200*time.Millisecond, time.Millisecond
		cfg.Tuning.FullInterval = time.Hour
	}
}

func failing(kind locationtest.Kind, err error) locationtest.Hook {
	return func(_ context.Context, op locationtest.Operation) error {
		if kind == "" || op.Kind == kind {
			return err
		}
		return nil
	}
}

// startPair starts an owner and a standby, and returns when the standby has opened the location.
func (h *harness) startPair() (owner, standby *running) {
	owner = h.start(watchful("first"))
	h.awaitRestorable()
	standby = h.start(watchful("second"))
	h.await("the standby has started", func() bool {
		return slices.ContainsFunc(standby.files.Operations(), func(op locationtest.Operation) bool {
			return op.Kind == locationtest.Put
		})
	})
	return owner, standby
}

func (h *harness) await(what string, holds func() bool) {
	h.t.Helper()
	clustertest.Eventually(h.t, what, func() error {
		if !holds() {
			return errors.New("not yet")
		}
		return nil
	})
}

func TestWhoeverHasTheLocationSaves(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	loser, other := h.startPair()
	for _, fault := range []locationtest.Hook{
		failing("", errors.New("the credentials have expired")),
		failing(locationtest.Put, syscall.ENOSPC),
		func(ctx context.Context, _ locationtest.Operation) error { <-ctx.Done(); return ctx.Err() },
	} {
		other.files.Intercept(nil)
		loser.files.Intercept(fault)
		h.write(20)
		h.awaitRestorable()
		loser, other = other, loser
	}
	h.expectWhole()
}

func TestOwnerStaysWhileNobodyHasTheLocation(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	first, second := h.startPair()
	var attempts atomic.Int64
	second.files.Intercept(func(_ context.Context, op locationtest.Operation) error {
		if op.Kind != locationtest.Put {
			return nil
		}
		attempts.Add(1)
		return syscall.EROFS
	})
	ownedByFirst := func(b *pb.Backup) bool { return strings.HasPrefix(b.Owner, "first") }
	h.awaitRecord("the first one has it", ownedByFirst)
	first.files.Intercept(failing(locationtest.Put, syscall.ENOSPC))
	h.write(20)
	until := attempts.Load() + 2
	h.await("the standby has tried twice", func() bool { return attempts.Load() >= until })
	h.awaitRecord("the first one says why, and holds the events", func(b *pb.Backup) bool {
		return ownedByFirst(b) && b.Position != 0 && strings.Contains(b.Trouble, "no space left")
	})
	second.files.Intercept(nil)
	h.awaitRestorable()
	h.expectWhole()
}

// A file takes longer than a standby waits at first.
func TestEvictionsLetASlowFileThrough(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	first, second := h.startPair()
	for _, p := range []*running{first, second} {
		p.files.Intercept(func(ctx context.Context, op locationtest.Operation) error {
			if op.Kind == locationtest.Put && strings.Contains(op.Name, "/events/") {
				return retry.Sleep(ctx, time.Second)
			}
			return nil
		})
	}
	h.write(1)
	h.awaitRestorable()
}

// leaderless is a cluster in which a shard has no majority.
type leaderless struct{ pb.ClusterClient }

func (leaderless) Status(context.Context, *pb.StatusRequest, ...grpc.CallOption) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Leaderless: 1}, nil
}

func TestNoEvictionWhileTheClusterIsTheCause(t *testing.T) {
	if (&evictor{process: &process{Config: Config{Cluster: leaderless{}}}}).couldSave(t.Context()) {
		t.Error("a standby would take over")
	}
}
