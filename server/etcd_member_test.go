package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestEtcdMembersHaveTheSchemeOfTheirPort(t *testing.T) {
	plain, secure := startEtcd(t, 1), startSecureServer(t)
	for url, conn := range map[string]*grpc.ClientConn{"http://" + plain.Endpoints()[0]: plain.ActiveConnection(), "https://" + secure.address: secure.connect(certs.Client)} {
		for _, linearizable := range []bool{false, true} {
			r, err := etcdpb.NewClusterClient(conn).MemberList(t.Context(), &etcdpb.MemberListRequest{Linearizable: linearizable})
			if err != nil || len(r.Members) != 1 || r.Members[0].ClientURLs[0] != url || r.Members[0].ID != r.Header.MemberId {
				t.Errorf("%s: %v, %v", url, r, err)
			}
		}
	}
}

func TestEtcdHashKV(t *testing.T) {
	c, ctx := startEtcd(t, 2), t.Context()
	hash := func(revision int64) uint32 {
		r, err := c.HashKV(ctx, c.Endpoints()[0], revision)
		if err != nil {
			t.Fatal(err)
		}
		return r.Hash
	}
	put := func() int64 {
		r, err := c.Put(ctx, "k", "v")
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	first, firstHash, second := put(), hash(0), put()
	if hash(first) != firstHash || hash(second) == firstHash {
		t.Error("the hash is not that of its revision")
	}
	if _, err := c.Compact(ctx, second); err != nil {
		t.Fatal(err)
	}
	for revision, want := range map[int64]error{first: rpctypes.ErrCompacted, second: nil, 1 << 40: rpctypes.ErrFutureRev} {
		if _, err := c.HashKV(ctx, c.Endpoints()[0], revision); !errors.Is(err, want) {
			t.Errorf("at %d: %v", revision, err)
		}
	}
}

func TestEtcdSnapshotsComeOneAtATime(t *testing.T) {
	cputest.Long(t)
	c, ctx := startEtcd(t, 1), t.Context()
	for i := range 20 { // more than a stream's window can hold
		if _, err := c.Put(ctx, fmt.Sprint(i), strings.Repeat("v", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	first := succeed(c.SnapshotWithVersion(ctx))
	impatient, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if _, err := c.SnapshotWithVersion(impatient); err == nil || !strings.Contains(strings.ToLower(err.Error()), "deadline") {
		t.Fatalf("beside an unread snapshot: %v", err)
	}
	second := succeed(etcdpb.NewMaintenanceClient(c.ActiveConnection()).Snapshot(ctx, &etcdpb.SnapshotRequest{}))
	if n, err := io.Copy(io.Discard, first.Snapshot); err != nil || n < 20<<20 {
		t.Fatalf("%d bytes, %v", n, err)
	}
	if res, err := second.Recv(); err != nil || res.RemainingBytes < 19<<20 {
		t.Fatalf("the snapshot that has waited: %v", err)
	}
}
