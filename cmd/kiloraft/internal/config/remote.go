package config

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clusterconfig"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/users"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
)

// remote is the cluster that a command reads and changes.
type remote struct {
	cc   *cli.Context
	conn *connection.Conn
}

// readState takes five calls, however large the configuration is.
func (r remote) readState(ctx context.Context) (*clusterconfig.State, error) {
	// This call needs the most rights, so its refusal is the one to report.
	exported, err := connection.CallAdmin(ctx, r.conn, pb.AdminClient.ExportPolicy, &pb.ExportPolicyRequest{})
	if err != nil {
		return nil, users.Explain(r.cc, "", "", err)
	}
	s := &clusterconfig.State{}
	if s.Policy, err = auth.DecodeExport(exported.GetPolicy()); err != nil {
		return nil, fmt.Errorf("%w; use a kiloraft that is as new as the cluster", err)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		response, err := r.conn.ListSettings(ctx)
		s.Settings = response.GetSettings()
		return err
	})
	group.Go(func() (err error) {
		s.Limits, err = r.readLimits(ctx)
		return err
	})
	group.Go(func() (err error) {
		request := &pb.ListPinsRequest{WithoutStatus: true}
		s.Pins, err = pins.FromResponse(connection.CallCluster(ctx, r.conn, pb.ClusterClient.ListPins, request))
		return err
	})
	group.Go(func() (err error) {
		s.Boundaries, err = r.readBoundaries(ctx)
		return err
	})
	return s, group.Wait()
}

func (r remote) readLimits(ctx context.Context) (*limits.Set, error) {
	request := &pb.ListLimitsRequest{WithoutUse: true}
	response, err := connection.CallCluster(ctx, r.conn, pb.ClusterClient.ListLimits, request)
	if err != nil {
		return nil, err
	}
	var all []limits.Limit
	for _, info := range response.GetLimits() {
		all = append(all, api.ToLimit(info.GetLimit()))
	}
	return limits.NewSet(all...)
}

// shardsPause lets the news of a split or a merge reach all nodes.
const shardsPause = 200 * time.Millisecond

// readBoundaries waits up to --timeout for a list of shards that shows all boundaries.
func (r remote) readBoundaries(ctx context.Context) ([]string, error) {
	for began := time.Now(); ; {
		response, err := r.conn.ListShards(ctx, &pb.ListShardsRequest{})
		if err != nil {
			return nil, err
		}
		keys, err := clusterconfig.KeptBoundaries(response.GetShards())
		if !errors.Is(err, clusterconfig.ErrShardsUnknown) || time.Since(began) >= r.conn.Timeout {
			return keys, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(shardsPause):
		}
	}
}

// checkTakes finds the changes that the cluster would refuse because it is a standby, or is not finalized.
func (r remote) checkTakes(ctx context.Context, changes []clusterconfig.Change) error {
	if slices.ContainsFunc(changes, clusterconfig.Change.IsReplicated) {
		if _, err := connection.ReadAuth(ctx, r.conn, etcdpb.AuthClient.AuthStatus, &etcdpb.AuthStatusRequest{}); err != nil {
			return users.Explain(r.cc, "", "", err)
		}
	}
	if !slices.ContainsFunc(changes, func(c clusterconfig.Change) bool { return c.Field == clusterconfig.FieldPrivileges }) {
		return nil
	}
	response, err := r.conn.ListNodes(ctx)
	if err != nil {
		return err
	}
	if active := upgrade.Of(response.GetNodes()).Cluster.Active; active < clusterversion.V16 {
		return fmt.Errorf("privileges need cluster version %d, and the cluster has %d; upgrade all nodes, then run "+
			"`kiloraft upgrade finalize`", clusterversion.V16, active)
	}
	return nil
}

// call is a clusterconfig.Call. It sends each request as its single command does.
func (r remote) call(ctx context.Context, request any) error {
	switch q := request.(type) {
	case *etcdpb.AuthUserAddRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.UserAdd, q, q.Name, "")
	case *etcdpb.AuthUserDeleteRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.UserDelete, q, q.Name, "")
	case *etcdpb.AuthUserGrantRoleRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.UserGrantRole, q, q.User, q.Role)
	case *etcdpb.AuthUserRevokeRoleRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.UserRevokeRole, q, q.Name, q.Role)
	case *etcdpb.AuthRoleAddRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.RoleAdd, q, "", q.Name)
	case *etcdpb.AuthRoleDeleteRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.RoleDelete, q, "", q.Role)
	case *etcdpb.AuthRoleGrantPermissionRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.RoleGrantPermission, q, "", q.Name)
	case *etcdpb.AuthRoleRevokePermissionRequest:
		return changeAuth(ctx, r, etcdpb.AuthClient.RoleRevokePermission, q, "", q.Role)
	case clusterconfig.GrantPrivilege:
		return users.Explain(r.cc, "", q.Role, callAdmin(ctx, r, pb.AdminClient.GrantPrivilege, q.PrivilegeRequest))
	case clusterconfig.RevokePrivilege:
		return users.Explain(r.cc, "", q.Role, callAdmin(ctx, r, pb.AdminClient.RevokePrivilege, q.PrivilegeRequest))
	case *pb.SetSettingRequest:
		return callAdmin(ctx, r, pb.AdminClient.SetSetting, q)
	case *pb.ResetSettingRequest:
		return callAdmin(ctx, r, pb.AdminClient.ResetSetting, q)
	case *pb.SetLimitRequest:
		return callAdmin(ctx, r, pb.AdminClient.SetLimit, q)
	case *pb.RemoveLimitRequest:
		return callAdmin(ctx, r, pb.AdminClient.RemoveLimit, q)
	case *pb.SetPinRequest:
		if err := cluster.CheckPinVersion(ctx, r.conn, pins.FromProto(q.Pin)); err != nil {
			return err
		}
		return callAdmin(ctx, r, pb.AdminClient.SetPin, q)
	case *pb.RemovePinRequest:
		return callAdmin(ctx, r, pb.AdminClient.RemovePin, q)
	case *pb.SplitShardRequest:
		return callAdmin(ctx, r, pb.AdminClient.SplitShard, q)
	case *pb.UnsplitShardsRequest:
		return callAdmin(ctx, r, pb.AdminClient.UnsplitShards, q)
	}
	panic(fmt.Sprintf("a request of the type %T", request))
}

type method[C, Q, R any] = func(C, context.Context, *Q, ...grpc.CallOption) (*R, error)

func changeAuth[Q, R any](ctx context.Context, r remote, m method[etcdpb.AuthClient, Q, R], q *Q, user, role string) error {
	return users.Explain(r.cc, user, role, connection.ChangeAuth(ctx, r.conn, m, q))
}

func callAdmin[Q, R any](ctx context.Context, r remote, m method[pb.AdminClient, Q, R], q *Q) error {
	_, err := connection.CallAdmin(ctx, r.conn, m, q)
	return err
}
