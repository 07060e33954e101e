package etcdapi

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// Version is the version of etcd whose API is served. Kubernetes chooses features by it.
	Version = MinorVersion + ".5"
	// MinorVersion is the beginning of Version.
	MinorVersion = "3.7"
	// statusTimeout is how long Status waits for the meta shard. etcdctl waits for 5 s.
	statusTimeout = 3 * time.Second
)

type maintenanceService struct {
	*Server
	pb.UnimplementedMaintenanceServer
	hashing, snapshotting exclusive
}

func newMaintenanceService(s *Server) *maintenanceService {
	return &maintenanceService{Server: s, hashing: make(exclusive, 1), snapshotting: make(exclusive, 1)}
}

// exclusive is a lock for which callers wait in order of arrival, until their context ends. It has room for one element.
type exclusive chan struct{}

func (e exclusive) lock(ctx context.Context) error {
	select {
	case e <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (e exclusive) unlock() { <-e }

// Status answers also without a majority, as etcd does: it then names no leader, an error, and its own revision.
// No log has all writes, so the newest revision stands in for the raft index.
func (s *maintenanceService) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	newest, _, err := s.askRevision(ctx)
	if err != nil {
		newest = s.localRevision()
	}
	standby := errors.Is(err, shard.ErrStandby)
	if standby {
		err = nil
	}
	leader, _ := s.cfg.MetaLeader()
	header, size := s.header(newest), s.cfg.Member.StoreBytes()
	r := &pb.StatusResponse{Header: header, Version: Version, DbSize: size, DbSizeInUse: size, Leader: s.memberID(leader),
		RaftTerm: header.RaftTerm, RaftIndex: uint64(newest), RaftAppliedIndex: uint64(newest), DowngradeInfo: &pb.DowngradeInfo{}}
	r.StorageVersion, r.IsLearner = MinorVersion+".0", standby || s.isLearner(ctx)
	r.DbSizeQuota = s.cfg.QuotaBytes()
	if err != nil {
		r.Leader, r.Errors = 0, []string{rpctypes.ErrNoLeader.Error()}
	}
	for _, alarm := range s.alarms(pb.AlarmType_NONE) {
		r.Errors = append(r.Errors, alarm.String())
	}
	return r, nil
}

// Alarm lists NOSPACE for full disks, and CORRUPT for each node with a replica in quarantine. Both end with their cause.
// Disarming NOSPACE succeeds without effect: runbooks do that last, and etcd raises it again, too.
func (s *maintenanceService) Alarm(_ context.Context, q *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	r := &pb.AlarmResponse{Header: s.header(0)}
	switch {
	case q.Action == pb.AlarmRequest_ACTIVATE:
		return nil, notOffered("only nodes raise alarms; `kiloraft status` shows what is wrong")
	case q.Action == pb.AlarmRequest_GET:
		r.Alarms = s.alarms(q.Alarm)
	case q.Alarm == pb.AlarmType_CORRUPT && len(s.alarms(q.Alarm)) > 0:
		return nil, notOffered("the alarm CORRUPT ends when the replicas agree; `kiloraft doctor` says what to do")
	}
	return r, nil
}

// alarms returns those of a type, or all for NONE.
func (s *maintenanceService) alarms(wanted pb.AlarmType) (alarms []*pb.AlarmMember) {
	add := func(alarm pb.AlarmType, nodes func() []shard.NodeID) {
		if wanted != pb.AlarmType_NONE && wanted != alarm {
			return
		}
		for _, id := range nodes() {
			alarms = append(alarms, &pb.AlarmMember{MemberID: s.memberID(id), Alarm: alarm})
		}
	}
	add(pb.AlarmType_NOSPACE, s.cfg.NoSpace)
	add(pb.AlarmType_CORRUPT, s.cfg.Corrupt)
	return alarms
}

// Defragment does nothing. Pebble's compactions give space back.
func (s *maintenanceService) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (_ *pb.DefragmentResponse, err error) {
	defer func() { recordCall(ctx, audit.Change, nil, err) }()
	return &pb.DefragmentResponse{Header: s.header(0)}, nil
}

func (*maintenanceService) Hash(context.Context, *pb.HashRequest) (*pb.HashResponse, error) {
	return nil, notOffered("nodes store different shards; `kiloraft debug check` compares replicas")
}

func (s *maintenanceService) MoveLeader(ctx context.Context, q *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if s.cfg.Members == nil {
		return nil, notOffered("each shard has its own leader: run `kiloraft shard transfer-leader` or `kiloraft node drain`")
	}
	err := s.cfg.Members.MoveLeader(ctx, s.nodeOf(q.TargetID))
	recordCall(ctx, audit.Change, q, err)
	return &pb.MoveLeaderResponse{Header: s.header(0)}, err
}

func (*maintenanceService) Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	return nil, notOffered("the version of etcd's API is fixed; `kiloraft version` shows that of the program")
}
