package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// Standby implements standbypb.StandbyServer on package standbykeeper. It is safe for concurrent use.
type Standby struct {
	pb.UnimplementedStandbyServer
	admin      *Service
	continuing atomic.Bool
}

// NewStandby returns the service of a node.
func NewStandby(admin *Service) *Standby { return &Standby{admin: admin} }

// commander implements standbykeeper.Cluster for one call.
type commander struct {
	ctx   context.Context
	admin *Service
}

func (c commander) Do(commands ...shard.Command) ([]shard.Result, error) {
	return c.admin.doAll(c.ctx, commands)
}

func (c commander) Locate(keys []shard.KeyRange) ([]shard.Span, error) {
	return await.Result(c.ctx, func(done func([]shard.Span, error)) {
		c.admin.cfg.Router.Locate(keys, c.admin.commandTimeout(), done)
	})
}

func (s *Standby) status(r *pb.Record, err error) (*pb.Status, error) {
	if err != nil {
		return nil, err
	}
	cfg := &s.admin.cfg
	return &pb.Status{Record: r, Id: cfg.Identity.Cluster.String(), Now: time.Now().UnixNano(),
		ClusterVersion: uint32(cfg.Node.ClusterVersions().Active)}, nil
}

// Get returns the record.
func (s *Standby) Get(ctx context.Context, q *pb.GetRequest) (*pb.Status, error) {
	if q.Settle {
		if err := requireRoot(ctx, "completing a change of the standby"); err != nil {
			return nil, err
		}
		return s.status(standbykeeper.Settle(commander{ctx, s.admin}))
	}
	return s.status(standbykeeper.Read(commander{ctx, s.admin}))
}

// Advance is standbykeeper.Advance.
func (s *Standby) Advance(ctx context.Context, q *pb.AdvanceRequest) (*pb.Status, error) {
	var staging standbykeeper.Staging
	if q.GetPiece() != nil && s.admin.cfg.Node.ClusterVersions().Active >= clusterversion.V16 {
		pinned, err := await.Meta(ctx, s.admin.cfg.Catalog.ReadPins)
		if err != nil {
			return nil, err
		}
		staging.Pins = pinned
		_, _ = rand.Read(staging.Nonce[:]) // it never fails
	}
	return s.status(standbykeeper.Advance(commander{ctx, s.admin}, q, staging, time.Now().UnixNano()))
}

// Switch is standbykeeper.Switch.
func (s *Standby) Switch(ctx context.Context, q *pb.SwitchRequest) (*pb.Status, error) {
	return s.status(standbykeeper.Switch(commander{ctx, s.admin}, q, time.Now().UnixNano()))
}

// Continue settles a record whose caller has failed. It returns at once.
func (s *Standby) Continue() {
	if ok := s.continuing.CompareAndSwap(false, true); !ok {
		return
	}
	go func() { // its commands fail when the node's router is closed
		defer s.continuing.Store(false)
		if _, err := standbykeeper.Settle(commander{context.Background(), s.admin}); err != nil {
			s.admin.cfg.Logger.Warn("the standby is not making progress; retrying", "err", err)
		}
	}()
}

// ReplaceAccess replaces only what it has read before it found the cluster a standby, as ImportPolicy does.
func (s *Standby) ReplaceAccess(ctx context.Context, q *pb.Access) (status *pb.Status, err error) {
	check := func() error {
		status, err = s.Get(ctx, &pb.GetRequest{})
		r := status.GetRecord()
		if err == nil && (!standbykeeper.Mode(r).Replays() || r.Attempt != q.Attempt || r.State == pb.State_DRAINED) {
			return shard.ErrConflict
		}
		return err
	}
	var limitsErr error
	if !q.KeepLimits {
		limitsErr = s.replaceLimits(ctx, q.Limits, check)
	}
	if err = s.admin.replacePolicy(ctx, q.Policy, check); err == nil {
		err = s.noteUsers(ctx, status, q.Policy)
	}
	return status, errors.Join(limitsErr, err)
}

// noteUsers keeps the last revision for an etcd without users, which exports none.
func (s *Standby) noteUsers(ctx context.Context, status *pb.Status, exported []byte) error {
	source := status.Record.Source
	if source == nil || len(exported) == 0 {
		return nil
	}
	policy, err := auth.DecodeExport(exported)
	if err == nil && policy.Revision != source.UsersRevision {
		_, err = standbykeeper.NoteUsers(commander{ctx, s.admin}, policy.Revision)
	}
	return err
}

func (s *Standby) replaceLimits(ctx context.Context, wanted []*kiloraftpb.Limit, check func() error) error {
	var all []limits.Limit
	for _, m := range wanted {
		all = append(all, api.ToLimit(m))
	}
	after, err := limits.NewSet(all...)
	if err != nil {
		return err
	}
	before, err := s.admin.readLimits(ctx)
	if err != nil || before.Equal(after) {
		return err
	}
	if err := check(); err != nil {
		return err
	}
	return s.admin.swapLimits(ctx, before, after)
}

// Scan returns a page of keys, also during the copy.
func (s *Standby) Scan(ctx context.Context, q *pb.ScanRequest) (*pb.Page, error) {
	res, err := s.admin.do(ctx, shard.Command{Kind: shard.KindScan, Start: shard.UserKey(q.Start), PartialCopy: true,
		End: shard.UserSpan().End, Revision: shard.Revision(q.Revision), Limit: q.Limit, Bytes: shard.PageBytesMax})
	page := &pb.Page{}
	for _, row := range res.Rows {
		page.Rows = shard.RestoreRows(page.Rows).Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
	}
	if len(res.Resume) > 0 {
		page.Next = res.Resume[1:]
	}
	return page, err
}

// ListLeases reads the records of leases.
func (s *Standby) ListLeases(ctx context.Context, q *kiloraftpb.ExportLeasesRequest) (*pb.Leases, error) {
	grants, next, err := s.admin.readGrants(ctx, q, lessor.DecodeAllGrants)
	r := &pb.Leases{NextId: uint64(next)}
	for _, g := range grants {
		r.Leases = append(r.Leases, &pb.Lease{Id: uint64(g.ID), TtlNanos: int64(g.TTL), Owner: g.Owner, Ending: g.Ending})
	}
	return r, err
}
