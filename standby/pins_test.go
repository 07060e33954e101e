package standby

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func newStandbyIn(t *testing.T, regions ...string) *site {
	cfg := clustertest.InRegions(regions...)
	cfg.Standby = true
	return newSite(t, cfg)
}

func (s *site) pin(prefix, locality string) {
	pin := &kiloraftpb.Pin{Prefix: []byte(prefix), Locality: locality}
	must(s.admin.SetPin(s.ctx, &kiloraftpb.SetPinRequest{Pin: pin}))
}

func (s *site) expectPins(want string) {
	s.t.Helper()
	var got []string
	for _, pin := range must(s.listPins(s.ctx)).All() {
		got = append(got, pin.Prefix+":"+string(pin.Locality))
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("the standby has the pins %q, want %q", got, want)
	}
}

// spied calls a function before each call, and fails the call with its error.
type spied struct {
	grpc.ClientConnInterface
	before func(method string, request any) error
}

func (c spied) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	if err := c.before(path.Base(method), q); err != nil {
		return err
	}
	return c.ClientConnInterface.Invoke(ctx, method, q, r, options...)
}

func (s *site) spy(before func(method string, request any) error) *Cluster {
	return NewCluster(s.name, spied{s.conn, before}, s.keys, s.dialed, func() {})
}

func TestCopiedPinsChangeWithTheSourceAndOwnPinsStay(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newSite(t, clustertest.InRegions("eu,zone=a")), newStandbyIn(t, "eu,zone=a")
	b.pin("own/", "region=eu")
	step := func(want string) { // each is a new process
		t.Helper()
		a.put("k", want)
		b.catchUp(a)
		b.expectPins(want)
	}
	a.pin("eu/", "region=eu,zone=a")
	step("eu/:region=eu,zone=a own/:region=eu")
	a.pin("eu/", "region=eu")
	step("eu/:region=eu own/:region=eu")
	must(a.admin.RemovePin(a.ctx, &kiloraftpb.RemovePinRequest{Prefix: []byte("eu/")}))
	step("own/:region=eu")
	a.pin("last/", "region=eu")
	b.check(Promote(b.ctx, b.from(a)))
	b.expectPins("last/:region=eu own/:region=eu")
}

func TestAStandbyWithoutThePinnedLocalityGetsNoPinnedKey(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, clustertest.InRegions("eu")), newStandbyIn(t, "us")
	before := a.put("k", "v")
	session := b.session(a)
	b.check(session.follow(b.ctx, func() bool { return session.position() >= before }))
	a.pin("eu/", "region=eu")
	written := a.put("eu/1", "v")
	reached := func() bool { return session.position() >= written }
	b.refuses(session.follow(b.ctx, reached), "--skip-pins")
	if err := Run(b.ctx, b.from(a)); !errors.Is(err, bulkload.ErrPins) {
		t.Errorf("a new process: %v", err)
	}
	b.refuses(CheckPromotion(b.ctx, b.from(a)), "--skip-pins")

	denied := a.spy(func(method string, _ any) error {
		if method == "ListPins" {
			return &shard.DeniedError{Reason: "not for this user"}
		}
		return nil
	})
	b.refuses(Run(b.ctx, b.from(denied)), "read the source's pins")
	session = b.session(denied)
	b.refuses(session.follow(b.ctx, reached), "read the source's pins")
	if rows := b.rows(positionOf(must(b.settled(b.ctx)))); len(rows) != 1 {
		t.Fatalf("the standby has %q", rows)
	}

	session = b.session(a)
	session.cfg.SkipPins = true
	b.check(session.follow(b.ctx, reached))
	b.expectSame(a)
	b.expectPins("")
}

func TestNoPinnedRowIsSentWhileItsShardHasAReplicaOutside(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newSite(t, clustertest.InRegions("eu")), newStandbyIn(t, "us", "eu", "eu", "eu")
	checked := 0
	cfg := b.from(a)
	cfg.Standby = b.spy(func(_ string, request any) error {
		q, _ := request.(*pb.AdvanceRequest)
		for row := range shard.RestoreRows(q.GetPiece().GetRows()).All() {
			for _, s := range must(b.nodes.ListShards(b.ctx, &kiloraftpb.ListShardsRequest{})).Shards {
				d := s.Descriptor_
				if !(shard.Span{Start: d.Start, End: d.End}).Contains(row.Key) {
					continue
				}
				checked++
				if slices.ContainsFunc(d.Replicas, func(r *kiloraftpb.Replica) bool { return r.Node == 1 }) {
					t.Errorf("%q is sent to %v", row.Key, d)
				}
			}
		}
		return nil
	})
	session := must(newSession(b.ctx, newHistory(cfg, a), must(b.settled(b.ctx))))
	for _, prefix := range []string{"copied/", "followed/"} {
		a.pin(prefix, "region=eu")
		written := a.put(prefix+"1", "v")
		b.check(session.follow(b.ctx, func() bool { return session.position() >= written }))
	}
	if b.expectSame(a); checked < 2 {
		t.Errorf("%d rows were checked", checked)
	}
}
