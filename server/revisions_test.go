package server

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
)

func TestRevisionsOfAQuietCluster(t *testing.T) {
	h, ctx := openWithShards(t, 16), t.Context()
	admin, a, z := pb.NewAdminClient(h.conn), []byte("a"), []byte("z")
	expect := func(newest, compacted client.Revision) {
		t.Helper()
		if got, err := h.Revisions(ctx); err != nil || got.Newest != newest || got.Compacted != compacted {
			t.Fatalf("%+v, %v; want %d and %d", got, err, newest, compacted)
		}
	}
	expectError := func(err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
	_, err := h.Get(ctx, a, client.AtRevision(1))
	expectError(err, client.ErrNotFound)
	w := h.watch(client.WatchOptions{From: 1})
	h.eventsUntilNow(w)
	expect(1, 0)
	h.commit(client.PutOp(a, a))
	expect(2, 0)
	h.commit(client.PutOp(a, a), client.PutOp(z, z))
	h.commit(client.GetOp(a), client.GetOp(z))
	succeed(admin.SplitShard(ctx, &pb.SplitShardRequest{Shard: 2, Keys: [][]byte{{1}}}))
	lease, err := h.Grant(ctx, time.Hour)
	succeed(0, errors.Join(err, h.Revoke(ctx, lease.ID)))
	_, err = h.Put(ctx, a, a, client.WithLease(lease.ID))
	expectError(err, client.ErrLeaseNotFound)
	expect(3, 0)
	lease, err = h.Grant(ctx, time.Hour)
	succeed(0, err)
	succeed(h.Put(ctx, a, a, client.WithLease(lease.ID)))
	succeed(h.Put(ctx, z, z, client.WithLease(lease.ID)))
	succeed(0, h.Revoke(ctx, lease.ID))
	expect(6, 0)

	expectError(h.Compact(ctx, 7), client.ErrFutureRevision)
	expectError(h.Compact(ctx, 4), nil)
	expectError(h.Compact(ctx, 4), client.ErrCompacted)
	expect(6, 4)

	// The session and its watch outlive an advance.
	succeed(admin.AdvanceRevision(ctx, &pb.AdvanceRevisionRequest{Revision: 1e9}))
	if s, err := pb.NewClusterClient(h.conn).Status(ctx, &pb.StatusRequest{}); err != nil || s.Revision != 1e9 || s.GetCompactedRevision() != 1e9 {
		t.Errorf("%v, %v", s, err)
	}
	h.commit(client.PutOp(a, a), client.PutOp(z, z))
	if events := h.eventsUntilNow(w); len(events) != 9 || events[8].Revision != 1e9+1 {
		t.Errorf("%+v", events)
	}
	if _, err := admin.AdvanceRevision(ctx, &pb.AdvanceRevisionRequest{Revision: 1 << 62}); status.Code(err) != codes.InvalidArgument {
		t.Error(err)
	}
	expect(1e9+1, 1e9)
}
