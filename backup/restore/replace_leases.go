package restore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	leaseCallsMax = 256 // at the same time
	renewInterval = client.LeaseTTLMin / 4
)

// leaseSet gives a cluster the leases of a backup. One that it has with the same ID and TTL stays, with its holder.
type leaseSet struct {
	target bulkload.Target
	saved  []bulkload.Lease
}

// listLeases returns the TTLs of a cluster's leases.
func listLeases(ctx context.Context, t bulkload.Target) (ttls map[client.LeaseID]time.Duration, err error) {
	err = t.Repeat(ctx, func(ctx context.Context) error {
		ttls = map[client.LeaseID]time.Duration{}
		for l, err := range t.Client.Leases(ctx) {
			if err != nil {
				return err
			}
			ttls[l.ID] = l.TTL
		}
		return nil
	})
	return ttls, err
}

// compare returns the backup's leases that the cluster lacks, and the cluster's that the backup lacks. One with another
// TTL is in both.
func (s *leaseSet) compare(ctx context.Context) (missing []bulkload.Lease, surplus []client.LeaseID, err error) {
	present, err := listLeases(ctx, s.target)
	for _, l := range s.saved {
		if present[l.ID] == l.TTL {
			delete(present, l.ID)
		} else {
			missing = append(missing, l)
		}
	}
	return missing, slices.Sorted(maps.Keys(present)), err
}

// grantMissing returns the leases that remain to be revoked.
func (s *leaseSet) grantMissing(ctx context.Context) ([]client.LeaseID, error) {
	missing, surplus, err := s.compare(ctx)
	if err != nil {
		return nil, err
	}
	granted := map[client.LeaseID]bool{}
	for _, l := range missing {
		granted[l.ID] = true
	}
	inTheWay := slices.DeleteFunc(slices.Clone(surplus), func(id client.LeaseID) bool { return !granted[id] })
	if err := s.revoke(ctx, inTheWay); err != nil {
		return nil, err
	}
	err = forEach(ctx, s.target, missing, client.ErrLeaseExists, func(ctx context.Context, l bulkload.Lease) error {
		return s.target.Grant(ctx, l.ID, l.TTL)
	})
	return slices.DeleteFunc(surplus, func(id client.LeaseID) bool { return granted[id] }), err
}

func (s *leaseSet) revoke(ctx context.Context, ids []client.LeaseID) error {
	return forEach(ctx, s.target, ids, client.ErrLeaseNotFound, s.target.Revoke)
}

// keepAlive renews the backup's leases until stop is called, once or more often.
func (s *leaseSet) keepAlive(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for round := int64(0); ctx.Err() == nil; round++ {
			_ = s.renew(ctx, round) // the next pass grants a lease that has expired
			select {
			case <-time.After(renewInterval):
			case <-ctx.Done():
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// renew renews each lease in four rounds of its TTL, and all in round 0.
func (s *leaseSet) renew(ctx context.Context, round int64) error {
	var due []client.LeaseID
	for _, l := range s.saved {
		if round%max(int64(l.TTL/4/renewInterval), 1) == 0 {
			due = append(due, l.ID)
		}
	}
	chunks := slices.Collect(slices.Chunk(due, shard.LeaseIDsMax))
	return forEach(ctx, s.target, chunks, nil, func(ctx context.Context, ids []client.LeaseID) error {
		_, err := s.target.KeepAlive(ctx, ids...)
		return err
	})
}

// forEach makes many calls at the same time, and repeats each until it succeeds or fails with done.
func forEach[T any](
	ctx context.Context, t bulkload.Target, all []T, done error, f func(context.Context, T) error,
) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(leaseCallsMax)
	for _, x := range all {
		calls.Go(func() error {
			return t.Repeat(ctx, func(ctx context.Context) error {
				if err := f(ctx, x); !errors.Is(err, done) {
					return err
				}
				return nil
			})
		})
	}
	return calls.Wait()
}
