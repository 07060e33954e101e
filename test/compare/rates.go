package main

// The part rates measures what a flood of one tenant does to another, as a flood of Kubernetes' events does to the leases of its nodes.
// One cluster takes all conditions in slices, in an order that is reversed in each round.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

const (
	ratesPart = "rates"

	eventsPrefix, leasesPrefix = "/registry/events/", "/registry/leases/"
	// leasesPerSecond is what 5,000 nodes write.
	leasesPerSecond, leaseClients = 500, 64
	eventClients, floodFactor     = 256, 10
	eventBytes, tenantKeys        = 1024, 5000
	// ratesWarmup lets a flood empty its bucket before a slice is measured.
	ratesWarmup = time.Second
)

// flood is a condition: what the tenant of events does.
type flood struct {
	name    string
	factor  int // of the rate that is due; 0: each client asks again as soon as it has an answer
	limited bool
}

// floods begins with the condition that the others are compared with.
var floods = []flood{
	{"within their rate", 1, true},
	{"ten times their rate", floodFactor, true},
	{"in a loop", 0, true},
	{"ten times, no limit", floodFactor, false},
	{"in a loop, no limit", 0, false},
}

// The columns of the table.
const leasesP99, eventsWritten, eventsRefused, serverCores = "p99 of leases, ms", "events/s", "refused/s", "server cores"

// ratesTime is about how long the part takes.
func (c *config) ratesTime() time.Duration {
	return 20*time.Second + time.Duration(c.rounds*(2*len(floods)+3))*(ratesWarmup+c.duration)
}

// ratesTurn is one client's API on a cluster of the part.
type ratesTurn struct {
	*config
	cluster *cluster
	api     string
	figures *namedFigures
	put     func(ctx context.Context, key string, value []byte) error // both tenants share the client
}

func (c *config) measureRates(ctx context.Context, r *report) error {
	for _, s := range c.pair() {
		err := withCluster(ctx, s, func(cluster *cluster) error {
			t := &ratesTurn{config: c, cluster: cluster, figures: &r.Rates}
			if s.name == etcdSystem {
				// etcd has no limits. Its first condition is the same load without one.
				return t.measureEtcdAPI(ctx, etcdSystem, slices.DeleteFunc(slices.Clone(floods), func(f flood) bool { return f.limited && f != floods[0] }))
			}
			if err := errors.Join(t.limit(ctx, true), c.keepShards(ctx, cluster)); err != nil {
				return err
			}
			return errors.Join(t.measureEtcdAPI(ctx, kiloraftName+etcdAPISuffix, floods), t.measureNative(ctx))
		})
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// measureEtcdAPI calls one node, so that the limit has one bucket, as it has for the native client.
func (t *ratesTurn) measureEtcdAPI(ctx context.Context, api string, conditions []flood) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: t.cluster.endpoints()[:1], Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	t.api, t.put = api, func(ctx context.Context, key string, value []byte) error {
		return errorOf(c.Put(ctx, key, string(value)))
	}
	return t.measureRounds(ctx, conditions)
}

func (t *ratesTurn) measureNative(ctx context.Context) error {
	c, err := client.Open(ctx, client.Options{Endpoints: t.cluster.endpoints()})
	if err != nil {
		return err
	}
	defer c.Close()
	t.api, t.put = kiloraftName, func(ctx context.Context, key string, value []byte) error {
		return errorOf(c.Put(ctx, []byte(key), value))
	}
	return t.measureRounds(ctx, floods)
}

func (t *ratesTurn) measureRounds(ctx context.Context, conditions []flood) error {
	order := slices.Clone(conditions)
	for range t.rounds {
		for _, f := range order {
			if err := t.measureSlice(ctx, f); err != nil {
				return fmt.Errorf("%s, events %s: %w", t.api, f.name, err)
			}
		}
		slices.Reverse(order)
	}
	return nil
}

// limit sets the rate of events, or one that no load reaches. So the shards stay as they are.
func (t *ratesTurn) limit(ctx context.Context, limited bool) error {
	rate := 1_000_000_000
	if limited {
		rate = t.eventRate
	}
	return t.command(ctx, t.cluster, "limit", "set", eventsPrefix, "--rate", strconv.Itoa(rate))
}

func (t *ratesTurn) measureSlice(ctx context.Context, f flood) error {
	if t.api != etcdSystem {
		if err := t.limit(ctx, f.limited); err != nil {
			return err
		}
	}
	start := time.Now().Add(ratesWarmup)
	events := &tenantLoad{prefix: eventsPrefix, valueBytes: eventBytes, perSecond: f.factor * t.eventRate, clients: eventClients}
	leases := &tenantLoad{prefix: leasesPrefix, valueBytes: valueBytes, perSecond: leasesPerSecond, clients: leaseClients}
	var all errgroup.Group
	all.Go(func() error { return events.run(ctx, t, start) })
	all.Go(func() error { return leases.run(ctx, t, start) })
	time.Sleep(time.Until(start))
	before, errBefore := load.ReadUsage(t.cluster.processes())
	time.Sleep(t.duration)
	after, errAfter := load.ReadUsage(t.cluster.processes())
	if err := errors.Join(all.Wait(), errBefore, errAfter); err != nil {
		return err
	}
	if leases.refused > 0 {
		return fmt.Errorf("%d puts of leases were refused", leases.refused)
	}
	row, seconds := t.api+": events "+f.name, t.duration.Seconds()
	t.figures.note(leasesP99, row, float64(leases.latencies.ValueAtQuantile(99))/1000)
	t.figures.note(eventsWritten, row, float64(events.latencies.TotalCount())/seconds)
	t.figures.note(eventsRefused, row, float64(events.refused)/seconds)
	t.figures.note(serverCores, row, after.Since(before).CPU.Seconds()/seconds)
	return nil
}

// tenantLoad is the puts of one tenant in one slice.
type tenantLoad struct {
	prefix              string
	valueBytes, clients int
	perSecond           int // that are due; 0: a closed loop

	mu        sync.Mutex
	latencies *hdrhistogram.Histogram
	refused   int
}

// run writes from now on, and counts the puts that end within the slice that begins at start. A put that finds all clients busy is
// measured from when it was due.
func (l *tenantLoad) run(ctx context.Context, t *ratesTurn, start time.Time) error {
	l.latencies = newTally().latencies
	began, end, value := time.Now(), start.Add(t.duration), make([]byte, l.valueBytes)
	var puts atomic.Int64
	var clients errgroup.Group
	for range l.clients {
		clients.Go(func() error {
			for time.Now().Before(end) {
				i, due := puts.Add(1), time.Now()
				if l.perSecond > 0 {
					due = began.Add(time.Duration(i) * time.Second / time.Duration(l.perSecond))
				}
				if wait := time.Until(due); wait > 0 {
					time.Sleep(wait)
					due = time.Now() // the timer's delay is not the store's
				}
				err := t.put(ctx, l.prefix+strconv.FormatInt(i%tenantKeys, 10), value)
				if err != nil && err != rpctypes.ErrTooManyRequests {
					return err
				}
				if now := time.Now(); now.After(start) && now.Before(end) {
					l.note(now.Sub(due), err != nil)
				}
			}
			return nil
		})
	}
	return clients.Wait()
}

func (l *tenantLoad) note(took time.Duration, refused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if refused {
		l.refused++
		return
	}
	_ = l.latencies.RecordValue(min(took, time.Minute).Microseconds()) // within its bounds
}

// ratesTable has the medians of the rounds. A ratio compares a p99 with that of the same client while events keep within their rate.
func (r *report) ratesTable() [][]string {
	rows := [][]string{{"rates", leasesP99, "ratio", eventsWritten, eventsRefused, serverCores}}
	var calm float64
	for _, f := range r.Rates {
		text := func(column string) string { return numberText(median(f.Values[column])) }
		p99 := median(f.Values[leasesP99])
		if strings.HasSuffix(f.Name, floods[0].name) {
			calm = p99
		}
		rows = append(rows, []string{f.Name, text(leasesP99), fineRatioText(p99 / calm), text(eventsWritten), text(eventsRefused), text(serverCores)})
	}
	return rows
}
