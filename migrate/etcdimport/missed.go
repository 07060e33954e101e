package etcdimport

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// missedTimeout bounds the examination of the revisions that an import has missed.
const missedTimeout = time.Minute

var (
	errClientWrote = errors.New("a client has written")
	errAllExamined = errors.New("all revisions are examined")
)

// onlyExpiries reports whether the revisions above imported, up to newest, are known to delete nothing but keys with a
// lease. Leases go on expiring after all clients have stopped, and the target has these leases too.
func (s *running) onlyExpiries(ctx context.Context, imported, newest int64) bool {
	ctx, cancel := context.WithTimeout(ctx, missedTimeout)
	defer cancel()
	err := s.watch(ctx, imported+1, func(r *pb.WatchResponse) error {
		for _, e := range r.Events {
			if e.Type != mvccpb.DELETE {
				return errClientWrote
			}
			q := &pb.RangeRequest{Key: e.Kv.Key, Revision: imported}
			before, err := call(ctx, s.timeout, pb.NewKVClient(s.conn).Range, q)
			if err != nil {
				return err
			}
			if len(before.Kvs) == 0 || before.Kvs[0].Lease == 0 {
				return errClientWrote
			}
		}
		if n := len(r.Events); n > 0 && r.Events[n-1].Kv.ModRevision >= newest {
			return errAllExamined
		}
		return nil
	})
	return errors.Is(err, errAllExamined)
}
