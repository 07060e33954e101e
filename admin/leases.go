package admin

import (
	"context"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// commandsAtOnce fill a log entry, and leave room in the node's router for its other work.
const commandsAtOnce = 1000

// ExportLeases reads the records of leases, which have their owners. The lessor's commands do not tell these.
func (s *Service) ExportLeases(ctx context.Context, q *pb.ExportLeasesRequest) (*pb.ExportLeasesResponse, error) {
	grants, next, err := s.readGrants(ctx, q, lessor.DecodeGrants)
	r := &pb.ExportLeasesResponse{NextId: uint64(next)}
	for _, g := range grants {
		r.Leases = append(r.Leases, &pb.GrantedLease{Id: uint64(g.ID), TtlNanos: int64(g.TTL), Owner: g.Owner})
	}
	return r, err
}

func (s *Service) readGrants(
	ctx context.Context, q *pb.ExportLeasesRequest, decode func(shard.Result) ([]lessor.Grant, shard.LeaseID, error),
) (all []lessor.Grant, next shard.LeaseID, err error) {
	ids := slices.Compact(slices.Sorted(slices.Values(q.Ids)))
	if len(ids) > shard.LeaseIDsMax || slices.Max(append(ids, q.FirstId)) > uint64(shard.MaxLeaseID) {
		return nil, 0, invalidf("request", "names more than %d leases, or an ID above %v", shard.LeaseIDsMax, shard.MaxLeaseID)
	}
	var scans []shard.Command
	for _, id := range ids {
		scans = append(scans, lessor.ScanGrants(shard.LeaseID(id), shard.LeaseID(id)))
	}
	if len(ids) == 0 {
		scans = append(scans, lessor.ScanGrants(shard.LeaseID(q.FirstId), shard.MaxLeaseID))
	}
	pages, err := s.doAll(ctx, scans)
	if err != nil {
		return nil, 0, err
	}
	if len(ids) == 0 {
		return decode(pages[0])
	}
	for _, page := range pages {
		grants, _, err := decode(page)
		if err != nil {
			return nil, 0, err
		}
		all = append(all, grants...)
	}
	return all, 0, nil
}

// ImportLeases writes the records of leases while a restore keeps the lessor suspended.
//
// A write that the end of the restore overtakes replaces nothing. At worst it brings back a lease that has ended since, without
// keys, which the next leader of the meta shard lets expire.
func (s *Service) ImportLeases(ctx context.Context, q *pb.ImportLeasesRequest) (*pb.ImportLeasesResponse, error) {
	if len(q.Leases) > shard.LeaseIDsMax {
		return nil, invalidf("request", "names %d leases, the limit is %d", len(q.Leases), shard.LeaseIDsMax)
	}
	writes := make([]shard.Command, len(q.Leases))
	for i, l := range q.Leases {
		var err error
		if writes[i], err = (lessor.Grant{ID: shard.LeaseID(l.Id), TTL: time.Duration(l.TtlNanos), Owner: l.Owner}).Import(); err != nil {
			return nil, err
		}
	}
	if err := s.requireLoading(ctx, q.RestoreId); err != nil {
		return nil, err
	}
	_, err := s.doAll(ctx, writes)
	return &pb.ImportLeasesResponse{}, err
}

// doAll sends commands to the meta shard, many at a time, and returns their results in order.
func (s *Service) doAll(ctx context.Context, commands []shard.Command) ([]shard.Result, error) {
	results := make([]shard.Result, len(commands))
	err := inParallel(ctx, len(commands), commandsAtOnce, func(i int, done func(error)) {
		s.cfg.Router.Do(commands[i], s.commandTimeout(), func(res shard.Result, err error) {
			results[i] = res
			done(err)
		})
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// do sends one command to the meta shard.
func (s *Service) do(ctx context.Context, c shard.Command) (shard.Result, error) {
	return await.Meta(ctx, func(done func(shard.Result, error)) { s.cfg.Router.Do(c, s.commandTimeout(), done) })
}

// inParallel starts n tasks, of which at most width run at a time. It returns the first error at once, and starts no more then.
func inParallel(ctx context.Context, n, width int, start func(i int, done func(error))) error {
	outcomes := make(chan error, width)
	for started, ended := 0, 0; ended < n; ended++ {
		for ; started < min(n, ended+width); started++ {
			start(started, func(err error) { outcomes <- err })
		}
		select {
		case err := <-outcomes:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
