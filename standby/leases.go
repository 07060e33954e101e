package standby

import (
	"context"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// leases keeps the standby's records of leases. provide and sync may run at the same time.
//
// A record is written before the first key that names it. If the source has the lease no more, the record says that it
// is ending, and a promotion deletes its keys. A record is removed when the position has passed its keys' deletes.
type leases struct {
	source  Source
	standby *writer

	// The source lacked these leases before it had the revision. Only sync uses them.
	gone   []uint64
	goneBy shard.Revision

	mu     sync.Mutex
	stored leaseSet
	named  map[uint64]shard.Revision // by a row, most recently; the ID of an ended lease may be granted again
}

// provide writes the missing records of the leases that rows name.
func (l *leases) provide(ctx context.Context, rows []shard.Row) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	missing := leaseSet{}
	for _, row := range rows {
		id := uint64(row.Lease)
		if id == 0 {
			continue
		}
		l.named[id] = max(l.named[id], row.Revision)
		if l.stored[id] == nil || l.stored[id].Ending {
			missing[id] = &pb.Lease{Id: id, TtlNanos: int64(shard.LeaseTTLMin), Ending: true}
		}
	}
	found, err := l.source.findLeases(ctx, slices.Collect(maps.Keys(missing)))
	if err != nil {
		return err
	}
	maps.Copy(missing, found)
	return l.writeLocked(missing)
}

// reread says which of etcd's known leases are looked up again. Each takes a call, and changes only if its ID is
// granted anew.
type reread int

const (
	rereadNone  reread = iota
	rereadNamed        // by a row of this session
	rereadAll
)

// sync brings all records up to date.
func (l *leases) sync(ctx context.Context, known reread) error {
	if err := l.write(leaseSet{}); err != nil {
		return err
	}
	listed, err := l.source.listLeases(ctx)
	if err != nil {
		return err
	}
	ids := l.doubtful(listed, known)
	found, err := l.source.findLeases(ctx, ids)
	if err != nil {
		return err
	}
	gone := slices.DeleteFunc(ids, func(id uint64) bool { return found[id] != nil })
	if len(gone) > 0 && len(l.gone) == 0 { // else a standby that lags would never reach goneBy
		if l.goneBy, err = l.source.revision(ctx); err != nil {
			return err
		}
		l.gone = gone
	}
	maps.DeleteFunc(listed, func(_ uint64, lease *pb.Lease) bool { return lease.TtlNanos == 0 })
	maps.Copy(listed, found)
	return l.write(listed)
}

// doubtful returns the leases about which a list says too little.
func (l *leases) doubtful(listed leaseSet, known reread) (ids []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, lease := range listed {
		again := known == rereadAll || (known == rereadNamed && l.named[id] != 0)
		if lease.TtlNanos == 0 && (again || l.stored[id] == nil || l.stored[id].Ending) {
			ids = append(ids, id)
		}
	}
	for id := range l.stored {
		if listed[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// write also removes the records that are due.
func (l *leases) write(wanted leaseSet) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.standby.position() >= l.goneBy {
		for _, id := range l.gone {
			if wanted[id] == nil && l.named[id] <= l.goneBy {
				wanted[id] = &pb.Lease{Id: id}
			}
		}
		l.gone = nil
	}
	return l.writeLocked(wanted)
}

func (l *leases) writeLocked(wanted leaseSet) error {
	maps.DeleteFunc(wanted, func(id uint64, lease *pb.Lease) bool { return proto.Equal(lease, l.stored[id]) })
	const chunkLeases = 1000
	for chunk := range slices.Chunk(slices.Collect(maps.Values(wanted)), chunkLeases) {
		change := &pb.AdvanceRequest_Leases{Leases: &pb.Leases{Leases: chunk}}
		if err := l.standby.advance(&pb.AdvanceRequest{Change: change}); err != nil {
			return err
		}
		for _, lease := range chunk {
			l.stored[lease.Id] = lease
			if lease.TtlNanos == 0 {
				delete(l.stored, lease.Id)
				delete(l.named, lease.Id)
			}
		}
	}
	return nil
}
