package etcdimport

// Invariant: a lease that the import has granted is kept alive until the import revokes it or ends. Its time runs only in the
// source, where its owner keeps it alive or does not.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	leaseCallsMax = 256 // at the same time
	renewInterval = client.LeaseTTLMin / 10
	// endedLeaseTTL is the time to live, in seconds, of a lease that a put names and that the source has no more.
	endedLeaseTTL = 60
)

var errLeaseTooShort = errors.New("its keys could expire early in the target")

// leases are the copies of the source's leases in the target. A goroutine keeps them alive.
type leases struct {
	target bulkload.Target
	source source
	stop   func() // ends the goroutine and waits for it

	mu      sync.Mutex
	granted map[int64]*lease
	lost    bool // one of them has ended
}

type lease struct {
	ttl       int64 // seconds
	renewedAt time.Time
	missed    int // by this many syncs in a row: the source had no such lease
}

func (l *lease) duration() time.Duration {
	return time.Duration(min(l.ttl, int64(client.LeaseTTLMax/time.Second))) * time.Second
}

func startLeases(ctx context.Context, target bulkload.Target, s source) *leases {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	ls := &leases{target: target, source: s, granted: map[int64]*lease{}, stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for retry.Sleep(ctx, renewInterval) == nil {
			now := time.Now()
			due := ls.ids(func(_ int64, l *lease) bool { return now.Sub(l.renewedAt) > l.duration()/4 })
			_ = forEach(ctx, due, ls.renew) // what has failed stays due
		}
	})
	return ls
}

func (ls *leases) ids(match func(int64, *lease) bool) (ids []int64) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for id, l := range ls.granted {
		if match(id, l) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (ls *leases) find(id int64) *lease {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.granted[id]
}

// need grants a lease, unless that is done or its ID is not positive. One that has ended in the source is granted too: the put
// that names it is still to be repeated. A later sync revokes it.
func (ls *leases) need(ctx context.Context, id int64) error {
	if id <= 0 || ls.find(id) != nil {
		return nil
	}
	ttl, err := ls.source.leaseTTL(ctx, id)
	if err != nil {
		return err
	}
	l := &lease{ttl: cmp.Or(ttl, endedLeaseTTL), renewedAt: time.Now()}
	attempts := 0
	err = ls.target.Repeat(ctx, func(ctx context.Context) error {
		attempts++
		return ls.target.Grant(ctx, client.LeaseID(id), l.duration())
	})
	if err != nil && (attempts == 1 || !errors.Is(err, client.ErrLeaseExists)) { // an earlier one may have granted it
		return err
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.granted[id] = l
	return nil
}

// leasePlan has the leases that a load grants.
type leasePlan struct {
	all   map[int64]*lease
	named map[int64]bool // by keys
}

// plan returns the leases that the source lists, and those that keys name. It is to a load what need is to a put.
func (ls *leases) plan(ctx context.Context, named map[int64]bool) (*leasePlan, error) {
	listed, err := ls.source.leaseIDs(ctx)
	if err != nil {
		return nil, err
	}
	p := &leasePlan{all: map[int64]*lease{}, named: named}
	for _, id := range slices.AppendSeq(listed, maps.Keys(named)) {
		if id > 0 {
			p.all[id] = &lease{}
		}
	}
	return p, forEach(ctx, slices.Collect(maps.Keys(p.all)), func(ctx context.Context, id int64) error {
		ttl, err := ls.source.leaseTTL(ctx, id)
		p.all[id].ttl = cmp.Or(ttl, endedLeaseTTL)
		return err
	})
}

// list is bulkload.Source.Leases.
func (p *leasePlan) list(context.Context) (all []bulkload.Lease, err error) {
	for _, id := range slices.Sorted(maps.Keys(p.all)) {
		all = append(all, bulkload.Lease{ID: client.LeaseID(id), TTL: max(p.all[id].duration(), client.LeaseTTLMin)})
	}
	return all, nil
}

// adopt keeps the leases of a load alive, which has just ended. If the load has resumed after its grants, the target has the leases that
// the source had then. The next sync grants and revokes the difference.
func (ls *leases) adopt(ctx context.Context, p *leasePlan) error {
	now := time.Now()
	for has, err := range ls.target.Client.Leases(ctx) {
		if err != nil {
			return err
		}
		l := &lease{ttl: int64(has.TTL / time.Second), renewedAt: now}
		if planned := p.all[int64(has.ID)]; planned != nil && max(planned.duration(), client.LeaseTTLMin) == has.TTL {
			l.ttl = planned.ttl
		}
		ls.mu.Lock()
		ls.granted[int64(has.ID)] = l
		ls.mu.Unlock()
	}
	for id := range p.named {
		if ls.find(id) == nil {
			return ErrLeaseLost
		}
	}
	return nil
}

func (ls *leases) renew(ctx context.Context, id int64) error {
	l, sent := ls.find(id), time.Now()
	renewed, err := ls.target.KeepAlive(ctx, client.LeaseID(id))
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch {
	case l == nil || l != ls.granted[id]: // revoked meanwhile
		return nil
	case errors.Is(err, client.ErrLeaseNotFound), err == nil && renewed[0].TTL == 0:
		ls.lost = true
		return ErrLeaseLost
	case err == nil:
		l.renewedAt = sent
	}
	return err
}

func (ls *leases) revoke(ctx context.Context, id int64) error {
	ls.mu.Lock()
	delete(ls.granted, id)
	ls.mu.Unlock()
	revoke := func(ctx context.Context) error { return ls.target.Revoke(ctx, client.LeaseID(id)) }
	if err := ls.target.Repeat(ctx, revoke); !errors.Is(err, client.ErrLeaseNotFound) {
		return err
	}
	return nil
}

// sync grants the leases that the source lists, and revokes those that have ended. No put may be waiting.
func (ls *leases) sync(ctx context.Context) error {
	ls.mu.Lock()
	lost := ls.lost
	ls.mu.Unlock()
	if lost {
		return ErrLeaseLost
	}
	listed, err := ls.source.leaseIDs(ctx)
	if err != nil {
		return err
	}
	slices.Sort(listed)
	ended, err := ls.ended(ctx, listed)
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(listed, func(id int64) bool { return ls.find(id) != nil })
	if err := forEach(ctx, missing, ls.need); err != nil {
		return err
	}
	return forEach(ctx, ended, ls.revoke)
}

// ended returns the leases that the source lacks now, and lacked at the sync before. The import has caught up in between. An
// earlier revoke would delete keys that had left the lease in the source, by puts that were still to be repeated. listed is sorted.
func (ls *leases) ended(ctx context.Context, listed []int64) ([]int64, error) {
	unlisted := ls.ids(func(id int64, l *lease) bool {
		_, ok := slices.BinarySearch(listed, id)
		if ok {
			l.missed = 0
		}
		return !ok
	})
	err := forEach(ctx, unlisted, func(ctx context.Context, id int64) error {
		ttl, err := ls.source.leaseTTL(ctx, id)
		l := ls.find(id)
		if l.missed++; err != nil || ttl > 0 {
			l.missed = 0
		}
		return err
	})
	return ls.ids(func(_ int64, l *lease) bool { return l.missed > 1 }), err
}

// handOver checks each lease against the source, and gives it its whole time to live. It returns their number.
func (ls *leases) handOver(ctx context.Context, warn func(string)) (int, error) {
	all := func(int64, *lease) bool { return true }
	var warnings []string
	err := forEach(ctx, ls.ids(all), func(ctx context.Context, id int64) error {
		ttl, err := ls.source.leaseTTL(ctx, id)
		if err != nil {
			return err
		}
		if ttl == 0 {
			return ls.revoke(ctx, id)
		}
		ls.mu.Lock()
		defer ls.mu.Unlock()
		switch has := ls.granted[id].ttl; {
		case has < ttl && ttl > int64(client.LeaseTTLMin/time.Second): // to grant it anew would delete its keys
			return fmt.Errorf("lease %x was granted anew with %d s instead of %d s during the import, so %w; stop "+
				"its client first", id, ttl, has, errLeaseTooShort)
		case has != ttl:
			warnings = append(warnings, fmt.Sprintf("lease %x was granted anew with %d s during the import; it has %d s in the target", id, ttl, has))
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	for _, text := range warnings {
		warn(text)
	}
	ids := ls.ids(all)
	return len(ids), forEach(ctx, ids, ls.renew)
}

// forEach calls f for many leases at the same time, until one call fails. The others are not cancelled: that would leave their
// outcomes open.
func forEach(ctx context.Context, ids []int64, f func(context.Context, int64) error) error {
	calls, failed := errgroup.WithContext(context.Background())
	calls.SetLimit(leaseCallsMax)
	for _, id := range ids {
		if failed.Err() == nil {
			calls.Go(func() error { return f(ctx, id) })
		}
	}
	return calls.Wait()
}
