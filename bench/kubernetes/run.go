package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// minSpread is the number of places for pods in a cluster with few standing ones.
const minSpread = 100 * podsPerNamespace

// run is what lasts over the steps.
type run struct {
	Config
	began       time.Time
	collections [resourceCount]*collection
	quiet       []*collection
	manifest    manifest

	conns       []*grpc.ClientConn
	apiservers  []*apiserver // the stalled ones are last
	admin       *apiserver   // the first one; it makes the requests before and after the load
	bulkClients []*apiserver // read everything, one for each endpoint

	retries   atomic.Uint64
	compacted atomic.Int64 // the highest revision that the run has asked to compact
	holds     holds
}

// Run runs the benchmark, and removes its keys unless Config.Keep is set. It does that also after ctx has ended.
//
// What went wrong during the load is in the report: see Report.Err. If there is both a report and an error, the report has
// what was measured before the error.
func Run(ctx context.Context, config Config) (report *Report, err error) {
	if err := config.Check(); err != nil {
		return nil, err
	}
	r := &run{Config: config, began: time.Now(), holds: holds{all: map[*hold]struct{}{}}}
	runID := rand.Uint32()
	sizes := [resourceCount]int{leases: LeaseBytes, pods: r.PodBytes, events: eventBytes, nodeObjects: r.PodBytes}
	for i, size := range sizes {
		r.collections[i] = r.newCollection(resource(i), size, runID)
	}
	for i := 0; r.since134() && i < r.QuietResources; i++ {
		keys := prefixRange(fmt.Sprintf("%s%v-%03d/", r.Prefix, quiet, i))
		r.quiet = append(r.quiet, &collection{resource: quiet, keyRange: keys, valueBytes: minObjectBytes})
	}
	defer r.close()
	if err := r.connect(); err != nil {
		return nil, err
	}
	if err := r.claimPrefix(ctx); err != nil {
		return nil, err
	}
	for _, c := range r.collections {
		c.spread = max(minSpread, r.manifest.Pods, uint64(r.Nodes)*uint64(r.PodsPerNode))
	}
	if r.FindLimit {
		report, err = r.findLimit(ctx)
	} else {
		report, err = r.runStep(ctx, r.Nodes)
	}
	if !r.Keep {
		if removeErr := r.removeKeys(context.WithoutCancel(ctx)); removeErr != nil {
			err = errors.Join(err, fmt.Errorf("keys are left in %s, which the next run removes: %w", r.Prefix, removeErr))
		}
	}
	return report, err
}

func (r *run) newCollection(of resource, valueBytes int, runID uint32) *collection {
	return &collection{resource: of, keyRange: prefixRange(r.Prefix + of.String() + "/"), valueBytes: valueBytes, runID: runID}
}

func (r *run) connect() (err error) {
	r.apiservers = make([]*apiserver, r.APIServers+r.StalledAPIServers)
	r.bulkClients = make([]*apiserver, len(r.Endpoints))
	for _, list := range [][]*apiserver{r.apiservers, r.bulkClients} {
		for i := range list {
			if list[i], err = r.newAPIServer(i); err != nil {
				return err
			}
		}
	}
	r.admin = r.apiservers[0]
	for i, a := range r.apiservers {
		for j := range r.watchedBy(i) {
			client := a
			if r.since134() {
				if client, err = r.newAPIServer(i + j); err != nil {
					return err
				}
				for _, e := range client.endpoints { // as etcd's client does
					e.conn.Connect()
				}
			}
			a.clients = append(a.clients, client)
		}
	}
	return nil
}

// watchedBy returns the collections that the apiserver with an index watches, in the order of their resources.
func (r *run) watchedBy(index int) []*collection {
	if index >= r.APIServers {
		return r.collections[:r.written()]
	}
	return slices.Concat(r.collections[:r.written()], r.quiet)
}

func (r *run) close() {
	for _, conn := range r.conns {
		_ = conn.Close() // all calls have ended
	}
}

// now returns the time since the run began.
func (r *run) now() time.Duration { return time.Since(r.began) }

func (r *run) report(p Progress) {
	if r.Progress != nil {
		r.Progress(p)
	}
}
