package bench

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Client is the part of *client.Client that a run uses.
type Client interface {
	Get(ctx context.Context, key []byte, opts ...client.CallOption) (client.KeyValue, error)
	Put(ctx context.Context, key, value []byte, opts ...client.CallOption) (shard.Revision, error)
	MultiPut(ctx context.Context, pairs []client.KeyValue, opts ...client.CallOption) ([]shard.Revision, []error)
	Scan(ctx context.Context, o client.ScanOptions) iter.Seq2[client.KeyValue, error]
}

var _ Client = (*client.Client)(nil)

// Run loads the keys if Config.Load is set, warms up, measures, and returns the report. Errors of
// operations are counted in the report; Run does not return them, and Report.Err does. If ctx ends during the measured
// phase, the report covers what was measured, and is marked as interrupted. If ctx ends earlier,
// Run returns an error.
func Run(ctx context.Context, store Client, c Config) (*Report, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	if !supports(store, &c) || (c.TTL != 0 && ttlClient(store) == nil) {
		return nil, &shard.InvalidError{Field: "workload", Reason: fmt.Sprintf("%q is not possible with this client", string(c.Workload))}
	}
	data := newDataset(&c)
	if c.Load {
		if err := load(ctx, store, &c, data); err != nil {
			return nil, err
		}
	}
	if c.GoalP99 > 0 {
		return findRate(ctx, c, func(step Config) (*Report, error) { return newRun(&step, store, data).measure(ctx) })
	}
	return newRun(&c, store, data).measure(ctx)
}

// run is the state of a warmup and a measured phase.
type run struct {
	*dataset
	config   *Config
	client   Client
	batches  BatchClient // client, for Transfer
	txns     TxnClient   // client, for Txn
	watchers *watchers   // for Watch
	expiry   *expiry     // with Config.TTL
	records  *records
	schedule *schedule
}

func newRun(c *Config, store Client, data *dataset) *run {
	r := &run{dataset: data, config: c, client: store, records: newRecords(c)}
	r.batches, _ = store.(BatchClient)
	r.txns, _ = store.(TxnClient)
	return r
}

// usage is what the servers and the generator have used up to some time.
type usage struct {
	cluster *clusterCounters // nil: unknown
	cpu     time.Duration
}

func (r *run) measure(ctx context.Context) (*Report, error) {
	if r.config.Workload == Watch {
		var err error
		if r.watchers, err = startWatchers(ctx, r.client, r.config); err != nil {
			return nil, err
		}
		defer r.watchers.stop()
	}
	r.schedule = newSchedule(time.Now(), r.config)
	if r.config.TTL != 0 {
		r.expiry = startExpiry(ctx, r.client, r.config, r.schedule)
		defer r.expiry.stop()
	}
	var before usage
	var reading sync.WaitGroup
	reading.Go(func() { // beside the rest, because a cluster that hangs does not answer
		if Sleep(ctx, time.Until(r.schedule.measureStart)) {
			before.cpu = processCPU()
			before.cluster = readCounters(context.WithoutCancel(ctx), r.config)
		}
	})
	ended := r.reportProgress(r.start(ctx))
	cpu := processCPU()
	reading.Wait()
	if ctx.Err() != nil && !ended.After(r.schedule.measureStart) {
		return nil, fmt.Errorf("nothing was measured: %w", context.Cause(ctx))
	}
	return r.newReport(ctx, before.cluster, cpu-before.cpu, ended), nil
}

// start starts the clients. When all have finished, the channel gets the end of the measured phase.
func (r *run) start(ctx context.Context) <-chan time.Time {
	finished := make(chan time.Time, 1)
	var clients sync.WaitGroup
	for i := range r.config.Clients {
		clients.Go(func() { r.runClient(ctx, i) })
	}
	go func() {
		clients.Wait()
		finished <- r.schedule.awaitEnd(ctx)
	}()
	return finished
}

// reportProgress reports progress and flushes the recorders until finished has the end, which it returns.
func (r *run) reportProgress(finished <-chan time.Time) time.Time {
	start, last := r.schedule.measureStart, r.schedule.measureStart
	report := func(now time.Time) {
		recent, ops := r.records.takeRecent()
		p := newProgress(now.Sub(start), r.config.Duration, now.Sub(last), recent)
		p.Done, p.Ops, last = ops, r.config.Ops, now
		r.config.report(p)
	}
	flush := time.NewTicker(time.Second)
	defer flush.Stop()
	next := time.NewTimer(time.Until(r.nextProgress(r.schedule.start)))
	defer next.Stop()
	for {
		select {
		case ended := <-finished:
			if !ended.Before(start) {
				report(ended) // since the last report, however short that is; it takes the last records
			}
			return ended
		case <-flush.C:
			r.records.flush()
		case <-next.C:
			now := time.Now()
			switch {
			case now.Before(start):
				r.config.report(Progress{Phase: "warmup", Elapsed: now.Sub(r.schedule.start), Of: r.config.Warmup})
			case r.schedule.end.Sub(now) > r.config.progressInterval()/10: // else the last report follows at once
				report(now)
			}
			next.Reset(time.Until(r.nextProgress(now)))
		}
	}
}

// nextProgress returns the time of the next report after now: whole intervals since the start of the phase.
func (r *run) nextProgress(now time.Time) time.Time {
	interval := r.config.progressInterval()
	after := func(start time.Time) time.Time { return start.Add(now.Sub(start).Truncate(interval) + interval) }
	if start := r.schedule.measureStart; now.Before(start) {
		if next := after(r.schedule.start); next.Before(start) {
			return next
		}
		return start.Add(interval)
	}
	return after(r.schedule.measureStart)
}

// runClient carries out operations, one after the other, until the run ends. In a closed loop it reads the clock once
// for each.
func (r *run) runClient(ctx context.Context, number int) {
	var wait sleeper
	ops := newExecutor(r, number)
	recorder := r.records.recorders[number%len(r.records.recorders)]
	deadlines := deadlines{parent: ctx, timeout: r.config.Timeout}
	defer deadlines.stop()
	for now := time.Now(); ctx.Err() == nil; {
		due, ok := r.schedule.next(now)
		if !ok {
			return
		}
		var e entry
		if due.After(now) {
			if !wait.until(ctx, due) {
				return
			}
			now = time.Now()
			e.overslept = now.Sub(due)
		}
		sent := now
		e.outcome = ops.execute(deadlines.context(sent))
		if e.err != nil && ctx.Err() != nil {
			return // the interrupt has failed the operation, not the cluster
		}
		now = sent.Add(time.Since(sent)) // unlike time.Now, it reads one clock
		if r.watchers != nil && e.err == nil {
			ops.expectEvents(e.key, sent, now)
		}
		if e.ended = now.Sub(r.schedule.measureStart); e.ended >= 0 {
			e.latency, e.fromSend = now.Sub(due), now.Sub(sent)
			recorder.record(&e)
		}
		if e.err != nil {
			wait.until(ctx, now.Add(errorPause))
			now = time.Now()
		}
	}
}

// errorPause is the time that a client waits after an error. Without it, the clients of a cluster
// that refuses everything would take the processor time that the cluster needs to recover.
const errorPause = time.Millisecond
