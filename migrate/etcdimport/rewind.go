package etcdimport

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

var errWentBack = errors.New("etcd has gone back in time, as after a restore; " +
	"the target may have the only copy of the writes that it has lost, so save them before you import again")

// LogPosition is an index of etcd's raft log, and a revision that is not below the one at that index.
type LogPosition struct {
	Index    uint64
	Revision int64
}

func (s *running) status(ctx context.Context) (*pb.StatusResponse, error) {
	return call(ctx, s.timeout, pb.NewMaintenanceClient(s.conn).Status, &pb.StatusRequest{})
}

// isRewound relies on each revision taking an entry of the raft log. A restore begins a new log, and keeps or raises
// the revision. For the zero position it reports a restore of any age.
func (s *running) isRewound(ctx context.Context, before LogPosition) (bool, error) {
	for range 2 * len(s.client.Endpoints()) { // they answer in turn, and one may lag
		now, err := s.status(ctx)
		if err != nil {
			return false, err
		}
		entries := int64(now.RaftIndex) - int64(before.Index)
		if entries >= max(now.Header.GetRevision()-before.Revision, 0) {
			return false, nil
		}
	}
	return true, nil
}

// checkHistory precedes each copy and each watch. It fails if etcd has been restored since the first call, or lacks
// the last put that was followed.
func (f *follower) checkHistory(ctx context.Context) error {
	newest, err := f.etcd.revision(ctx) // waits for a connection, which a watch does not
	if err != nil {
		return err
	}
	if newest < f.result.SourceRevision {
		return errWentBack
	}
	if err := f.etcd.checkPut(ctx, f.lastPut); err != nil {
		return err
	}
	err = f.checkLog(ctx)
	if _, ok := errors.AsType[*refusedError](err); ok { // an import needs only the right to read
		return nil
	}
	return err
}

func (f *follower) checkLog(ctx context.Context) error {
	if f.log.Index == 0 {
		now, err := f.etcd.status(ctx)
		if err != nil {
			return err
		}
		revision, err := f.etcd.revision(ctx)
		if err == nil {
			f.log = LogPosition{now.RaftAppliedIndex, revision}
		}
		return err
	}
	rewound, err := f.etcd.isRewound(ctx, f.log)
	if rewound {
		return errWentBack
	}
	return err
}

// checkPut fails if etcd has something else at the revision of a put, which may be nil.
func (s *running) checkPut(ctx context.Context, put *mvccpb.KeyValue) error {
	if put == nil {
		return nil
	}
	r, err := call(ctx, s.timeout, pb.NewKVClient(s.conn).Range, &pb.RangeRequest{Key: put.Key, Revision: put.ModRevision})
	switch {
	case errors.Is(err, errCompacted):
		return nil
	case err == nil && (len(r.Kvs) != 1 || !proto.Equal(r.Kvs[0], put)):
		return errWentBack
	}
	return err
}
