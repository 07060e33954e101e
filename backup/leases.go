package backup

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// cachedLeasesMax bounds each of the two generations of the cache. An entry takes about 100 bytes.
	cachedLeasesMax = 50_000
	// fewLeases is the number of a file's leases up to which the cluster is asked for all. An ID may be granted again with another
	// TTL and owner. For more, answers are reused for Tuning.ListInterval.
	fewLeases = 256
)

// leaseCache remembers what the cluster has said of leases. It is safe for concurrent use.
type leaseCache struct {
	mu           sync.Mutex
	newer, older map[client.LeaseID]cachedLease
}

type cachedLease struct {
	repository.Lease
	seen time.Time
}

func (c *leaseCache) add(leases []repository.Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, l := range leases {
		if c.newer == nil || len(c.newer) >= cachedLeasesMax {
			c.newer, c.older = map[client.LeaseID]cachedLease{}, c.newer
		}
		c.newer[l.ID] = cachedLease{l, now}
	}
}

func (c *leaseCache) get(id client.LeaseID) (cachedLease, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, found := c.newer[id]
	if !found {
		l, found = c.older[id]
	}
	return l, found
}

// appendEnded appends the leases of ids that are cached and not alive.
func (c *leaseCache) appendEnded(leases []repository.Lease, ids []client.LeaseID, alive []repository.Lease) []repository.Lease {
	isAlive := make(map[client.LeaseID]bool, len(alive))
	for _, l := range alive {
		isAlive[l.ID] = true
	}
	for _, id := range ids {
		if l, found := c.get(id); found && !isAlive[id] {
			leases = append(leases, l.Lease)
		}
	}
	return leases
}

// leasesOf returns the leases that a file names. Those that have ended are as they were last seen, or left out.
func (p *process) leasesOf(ctx context.Context, b *repository.Builder) ([]repository.Lease, error) {
	var leases []repository.Lease
	ids := b.Leases()
	if len(ids) > fewLeases {
		ids = slices.DeleteFunc(ids, func(id client.LeaseID) bool {
			l, found := p.leases.get(id)
			if found = found && time.Since(l.seen) < p.Tuning.ListInterval; found {
				leases = append(leases, l.Lease)
			}
			return found
		})
	}
	for chunk := range slices.Chunk(ids, shard.LeaseIDsMax) {
		var alive []repository.Lease
		err := p.retry.do(ctx, "read leases", func(ctx context.Context) (err error) {
			alive, err = p.readLeases(ctx, chunk)
			return err
		})
		if err != nil {
			return nil, err
		}
		p.leases.add(alive)
		leases = p.leases.appendEnded(append(leases, alive...), chunk, alive)
	}
	return leases, nil
}

// readLeases returns those of some leases that have not ended.
func (p *process) readLeases(ctx context.Context, ids []client.LeaseID) ([]repository.Lease, error) {
	request := &pb.ExportLeasesRequest{}
	for _, id := range ids {
		request.Ids = append(request.Ids, uint64(id))
	}
	res, err := call(ctx, p.Admin.ExportLeases, request)
	return appendGranted(nil, res.GetLeases()), err
}

func (p *process) listLeases(ctx context.Context) (repository.Section, error) {
	var leases repository.Leases
	for first := uint64(0); ; {
		res, err := call(ctx, p.Admin.ExportLeases, &pb.ExportLeasesRequest{FirstId: first})
		if err != nil {
			return nil, err
		}
		leases = appendGranted(leases, res.Leases)
		if first = res.NextId; first == 0 {
			p.leases.add(leases[:min(len(leases), cachedLeasesMax/2)])
			return leases, nil
		}
	}
}

func appendGranted(leases []repository.Lease, granted []*pb.GrantedLease) []repository.Lease {
	for _, l := range granted {
		leases = append(leases, repository.Lease{ID: client.LeaseID(l.Id), TTL: time.Duration(l.TtlNanos), Owner: l.Owner})
	}
	return leases
}
