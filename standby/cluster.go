package standby

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
)

// Cluster is a Kiloraft: the standby, or a Source.
type Cluster struct {
	name    string
	service pb.StandbyClient
	admin   kiloraftpb.AdminClient
	nodes   kiloraftpb.ClusterClient
	keys    *client.Client
	dialed  *Connections
	close   func()
}

// NewCluster returns the cluster behind conn, whose calls have a timeout and fail as api.Error does. dialed counts the
// connections of conn and keys. Close calls close.
func NewCluster(
	name string, conn grpc.ClientConnInterface, keys *client.Client, dialed *Connections, close func(),
) *Cluster {
	return &Cluster{name: name, service: pb.NewStandbyClient(conn), admin: kiloraftpb.NewAdminClient(conn),
		nodes: kiloraftpb.NewClusterClient(conn), keys: keys, dialed: dialed, close: close}
}

// Close closes the connections.
func (c *Cluster) Close() { c.close() }

// Status returns the record as it is.
func (c *Cluster) Status(ctx context.Context) (*pb.Status, error) {
	return c.get(ctx, &pb.GetRequest{})
}

func (c *Cluster) settled(ctx context.Context) (*pb.Status, error) {
	return c.get(ctx, &pb.GetRequest{Settle: true})
}

func (c *Cluster) get(ctx context.Context, q *pb.GetRequest) (*pb.Status, error) {
	s, err := c.service.Get(ctx, q)
	if err != nil {
		return nil, err
	}
	// Every command begins with this call, at the standby and at its source.
	active := api.ToClusterVersion(s.ClusterVersion)
	if err := upgrade.RequireOldest("a standby", clusterversion.State{Minimum: active, Active: active}); err != nil {
		return nil, fmt.Errorf("%s: %w", c.name, err)
	}
	return s, nil
}

func (c *Cluster) step(ctx context.Context, q *pb.SwitchRequest) (*pb.Status, error) {
	q.Id = rand.Uint64()
	return c.service.Switch(ctx, q)
}

func (c *Cluster) id(ctx context.Context) (string, error) {
	s, err := c.Status(ctx)
	return s.GetId(), err
}

func (c *Cluster) describe(ctx context.Context, standby *pb.Status) (*pb.Source, error) {
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	fence, replays := s.Record.Fence, standbykeeper.Mode(s.Record).Replays()
	switch {
	case fence.GetStandby() == standby.Id && (replays || standby.Record.Attempt == 0):
		return nil, errFenceLeft
	case replays:
		return nil, errors.New("the source is itself a standby; set --from to the cluster that is serving clients")
	case fence != nil && fence.Standby != standby.Id:
		return nil, fmt.Errorf("the source is fenced for the standby %s; finish or cancel that promotion", fence.Standby)
	case s.ClusterVersion > standby.ClusterVersion:
		return nil, fmt.Errorf("the source has cluster version %d; upgrade the standby to it", s.ClusterVersion)
	}
	recoveries, err := c.recoveries(ctx)
	return &pb.Source{Id: s.Id, Name: c.name, Recoveries: recoveries}, err
}

// recoveries returns a number for each recovery of a shard. It survives splits and moves.
func (c *Cluster) recoveries(ctx context.Context) (all []uint64, err error) {
	list, err := c.nodes.ListShards(ctx, &kiloraftpb.ListShardsRequest{})
	for _, s := range list.GetShards() {
		if n := s.GetDescriptor_().GetEpoch().GetConfVersion() / shard.RecoveryJump; n != 0 {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

func (c *Cluster) connections() uint64 { return c.dialed.made.Load() }

func (c *Cluster) continuity(ctx context.Context) (*pb.Continuity, error) {
	list, err := c.nodes.ListNodes(ctx, &kiloraftpb.ListNodesRequest{})
	found := &pb.Continuity{}
	for _, n := range list.GetNodes() {
		if n.Live {
			found.Processes = append(found.Processes, &pb.Process{Member: n.Id, Start: n.IncarnationNonce,
				Uptime: int64(n.UptimeSeconds * float64(time.Second))})
		}
	}
	return found, err
}

// isRewound has nothing to report: a Kiloraft that is restored gets a new ID.
func (*Cluster) isRewound(context.Context, *pb.Continuity) (bool, error) { return false, nil }

func (*Cluster) forgetAccess() {}

func (*Cluster) isProxied() bool { return false }

func (c *Cluster) revision(ctx context.Context) (shard.Revision, error) { return c.keys.Revision(ctx) }

func (c *Cluster) count(ctx context.Context, at shard.Revision) (int64, error) {
	return c.keys.Count(ctx, nil, nil, at)
}

const pageRowsMax = 10_000

func (c *Cluster) readPage(
	ctx context.Context, start []byte, at shard.Revision, limit uint64,
) (rows []shard.Row, next []byte, err error) {
	page, err := c.service.Scan(ctx, &pb.ScanRequest{Revision: uint64(at), Start: start, Limit: limit})
	return slices.Collect(shard.RestoreRows(page.GetRows()).All()), page.GetNext(), err
}

func (c *Cluster) first(ctx context.Context, start []byte, at shard.Revision) (shard.Row, error) {
	rows := c.cursorAt(start, at)
	rows.limit = 1
	return rows.peek(ctx)
}

func (c *Cluster) scan(ctx context.Context) (pageReader, error) {
	return func(start []byte, at shard.Revision) ([]shard.Row, []byte, error) {
		return c.readPage(ctx, start, at, pageRowsMax)
	}, nil
}

func (c *Cluster) watch(ctx context.Context, after shard.Revision, deliver func(events) error) error {
	w, err := c.keys.Watch(ctx, client.WatchOptions{From: after + 1, Fragments: true, ProgressInterval: questionInterval})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		r, err := w.Next()
		if err != nil {
			return err
		}
		rows := make([]shard.Row, len(r.Events))
		for i, e := range r.Events {
			rows[i] = shard.Row(e.KeyValue)
			rows[i].Key = shard.UserKey(e.Key)
		}
		if err := deliver(events{rows: rows, complete: r.Revision}); err != nil {
			return err
		}
	}
}

func (c *Cluster) hold(ctx context.Context, standby string, from shard.Revision) error {
	hold := &pb.AdvanceRequest_Hold{Hold: &pb.Hold{Standby: standby, Revision: uint64(from)}}
	_, err := c.service.Advance(ctx, &pb.AdvanceRequest{Change: hold})
	return err
}

func (c *Cluster) listLeases(ctx context.Context) (all leaseSet, err error) {
	all = leaseSet{}
	for next := uint64(1); next != 0; {
		next, err = c.readLeases(ctx, &kiloraftpb.ExportLeasesRequest{FirstId: next}, all)
	}
	return all, err
}

func (c *Cluster) findLeases(ctx context.Context, ids []uint64) (leaseSet, error) {
	found := leaseSet{}
	for chunk := range slices.Chunk(ids, shard.LeaseIDsMax) {
		if _, err := c.readLeases(ctx, &kiloraftpb.ExportLeasesRequest{Ids: chunk}, found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (c *Cluster) readLeases(ctx context.Context, q *kiloraftpb.ExportLeasesRequest, set leaseSet) (uint64, error) {
	page, err := c.service.ListLeases(ctx, q)
	for _, l := range page.GetLeases() {
		set[l.Id] = l
	}
	return page.GetNextId(), err
}

func (c *Cluster) access(ctx context.Context, _ time.Duration) (*pb.Access, error) {
	exported, err := c.admin.ExportPolicy(ctx, &kiloraftpb.ExportPolicyRequest{})
	if err != nil {
		return nil, err
	}
	a := &pb.Access{Policy: exported.Policy}
	list, err := c.nodes.ListLimits(ctx, &kiloraftpb.ListLimitsRequest{WithoutUse: true})
	for _, info := range list.GetLimits() {
		a.Limits = append(a.Limits, info.Limit)
	}
	return a, err
}

func (c *Cluster) checkHandover(ctx context.Context) error {
	s, err := c.nodes.Status(ctx, &kiloraftpb.StatusRequest{})
	if s.GetLeaderless() > 0 {
		return fmt.Errorf("%s has %s without a leader; see `kiloraft status`", c.name, words.Plural(s.Leaderless, "shard"))
	}
	return err
}

func (c *Cluster) fence(ctx context.Context, f *pb.Fence) (shard.Revision, error) {
	s, err := c.step(ctx, &pb.SwitchRequest{Step: pb.Step_FENCE, Fence: f})
	return positionOf(s), err
}

func (c *Cluster) silence(ctx context.Context, h handover) error {
	if err := h.drained(); err != nil {
		return err
	}
	_, err := c.step(ctx, &pb.SwitchRequest{Step: pb.Step_DEMOTE, Fence: h.fence, Revision: uint64(h.position),
		Continuity: h.continuity})
	return err
}

func (c *Cluster) lift(ctx context.Context, f *pb.Fence) error {
	_, err := c.step(ctx, &pb.SwitchRequest{Step: pb.Step_LIFT, Fence: f})
	return err
}

func positionOf(s *pb.Status) shard.Revision {
	return shard.Revision(s.GetRecord().GetPosition().GetRevision())
}
