package bench

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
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
// operations are counted in the report; Run does not return them. If ctx ends during the measured
// phase, the report covers what was measured, and is marked as interrupted. If ctx ends earlier,
// Run returns an error.
func Run(ctx context.Context, store Client, c Config) (*Report, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	if !supports(store, c.Workload) || (c.TTL != 0 && ttlClient(store) == nil) {
		return nil, &shard.InvalidError{Field: "workload", Reason: fmt.Sprintf("%q is not possible with this client", string(c.Workload))}
	}
	if c.Load {
		if err := load(ctx, store, &c); err != nil {
			return nil, err
		}
	}
	var watching *watchers
	if c.Workload == Watch {
		var err error
		if watching, err = startWatchers(ctx, store, &c); err != nil {
			return nil, err
		}
		defer watching.stop()
	}
	r := newRun(&c, store)
	r.watchers = watching
	if c.TTL != 0 {
		r.expiry = startExpiry(ctx, store, &c, r.schedule)
		defer r.expiry.stop()
	}
	finished := r.start(ctx)
	before := r.reportProgress(ctx, finished)
	after := time.Now()
	if !after.After(r.schedule.measureStart) {
		return nil, fmt.Errorf("nothing was measured: %w", context.Cause(ctx))
	}
	r.records.collect()
	return r.newReport(ctx, before, after), nil
}

// run is the state of a run.
type run struct {
	config   *Config
	client   Client
	batches  BatchClient // client, for Transfer
	txns     TxnClient   // client, for Txn
	watchers *watchers   // for Watch
	expiry   *expiry     // with Config.TTL
	values   values
	chooser  chooser
	halves   [2]chooser // for Transfer
	records  *records
	schedule *schedule
}

func newRun(c *Config, store Client) *run {
	r := &run{config: c, client: store, values: newValues(c.ValueBytes, c.Seed),
		chooser: newChooser(c.Distribution, c.Keys), records: newRecords(c.Clients)}
	r.batches, _ = store.(BatchClient)
	r.txns, _ = store.(TxnClient)
	r.halves = newHalves(c, r.chooser)
	r.schedule = newSchedule(time.Now(), c) // last, because time counts from here
	return r
}

// start starts the clients. The channel is closed when all have finished.
func (r *run) start(ctx context.Context) (finished chan struct{}) {
	finished = make(chan struct{})
	var clients sync.WaitGroup
	for i := range r.config.Clients {
		clients.Go(func() { r.runClient(ctx, i) })
	}
	go func() {
		clients.Wait()
		close(finished)
	}()
	return finished
}

// reportProgress reports progress until all clients have finished. It returns the cluster's
// counters at the start of the measured phase, or nil if they are unknown.
func (r *run) reportProgress(ctx context.Context, finished chan struct{}) (before *clusterCounters) {
	start, last, measuring := r.schedule.measureStart, r.schedule.measureStart, false
	report := func(now time.Time) {
		recent := r.records.collect()
		r.config.report(newProgress(now.Sub(start), r.config.Duration, now.Sub(last), recent, r.records.total.errors))
		last = now
	}
	if r.config.Warmup == 0 {
		before, measuring = readCounters(ctx, r.config), true
	}
	next := time.NewTimer(time.Until(r.nextProgress(r.schedule.start)))
	defer next.Stop()
	for {
		select {
		case <-finished:
			if now := time.Now(); now.After(start) {
				report(now) // since the last report, however short that is
			}
			return before
		case now := <-next.C:
			switch {
			case now.Before(start):
				r.config.report(Progress{Phase: "warmup", Elapsed: now.Sub(r.schedule.start), Of: r.config.Warmup})
			case !measuring:
				before, measuring = readCounters(ctx, r.config), true
			case r.schedule.end.Sub(now) > r.config.progressInterval()/10: // else the last report follows at once
				report(now)
			}
			next.Reset(time.Until(r.nextProgress(now)))
		}
	}
}

// nextProgress returns the time of the next report after now: whole intervals since the start of
// the phase, and the start of the measured phase.
func (r *run) nextProgress(now time.Time) time.Time {
	interval := r.config.progressInterval()
	after := func(start time.Time) time.Time { return start.Add(now.Sub(start).Truncate(interval) + interval) }
	if start := r.schedule.measureStart; now.Before(start) {
		if next := after(r.schedule.start); next.Before(start) {
			return next
		}
		return start
	}
	return after(r.schedule.measureStart)
}

// runClient carries out operations, one after the other, until the run ends.
func (r *run) runClient(ctx context.Context, number int) {
	var wait sleeper
	ops := newExecutor(r, number)
	recorder := r.records.recorders[number%len(r.records.recorders)]
	deadlines := deadlines{parent: ctx, timeout: r.config.Timeout}
	defer deadlines.stop()
	for {
		due, ok := r.schedule.next(ctx, &wait)
		if !ok {
			return
		}
		began := due
		if r.schedule.interval != 0 {
			began = time.Now()
		}
		ops.measured = !due.Before(r.schedule.measureStart)
		o := ops.execute(deadlines.context(began))
		if o.err != nil && ctx.Err() != nil {
			return // the interrupt has failed the operation, not the cluster
		}
		o.latency = time.Since(due)
		if ops.measured {
			recorder.record(o)
			if o.err != nil {
				r.records.errors.add(o.err)
			}
		}
		if o.err != nil && !wait.until(ctx, time.Now().Add(errorPause)) {
			return
		}
	}
}

// errorPause is the time that a client waits after an error. Without it, the clients of a cluster
// that refuses everything would take the processor time that the cluster needs to recover.
const errorPause = time.Millisecond

// executor carries out the operations of one client.
type executor struct {
	*run
	rand *rand.Rand
	keys []keyBuilder     // one for each key of an operation
	puts []client.BatchOp // of Transfer; every operation uses it again

	measured bool // the current operation is not one of the warmup

	// For Txn: attempt, which is allocated once, and what it found last.
	attemptTxn func(*client.Tx) error
	txn        outcome
}

func newExecutor(r *run, number int) *executor {
	o := &executor{run: r, rand: rand.New(rand.NewPCG(r.config.Seed, uint64(number)+2))}
	for range r.config.Workload.keysPerOp() {
		o.keys = append(o.keys, *newKeyBuilder(r.config))
	}
	switch r.config.Workload {
	case Transfer:
		o.puts = make([]client.BatchOp, len(o.keys))
	case Txn:
		o.attemptTxn = o.attempt
	}
	return o
}

func (o *executor) execute(ctx context.Context) outcome {
	if o.expiry != nil {
		return o.putWithTTL(ctx)
	}
	kind := o.config.Workload
	if puts := kind.putPercent(); puts > 0 {
		kind = Get
		if o.rand.Uint64N(100) < puts {
			kind = Put
		}
	}
	switch kind {
	case Transfer:
		return o.transfer(ctx)
	case Txn:
		return o.transact(ctx)
	case Watch:
		return o.watchedPut(ctx)
	}
	key := o.keys[0].key(o.chooser.next(o.rand))
	switch kind {
	case Put:
		_, err := o.client.Put(ctx, key, o.values.pick(o.rand))
		return outcome{kind: Put, err: err}
	case Get:
		_, err := o.client.Get(ctx, key)
		if o.mayMiss(err) {
			return outcome{kind: Get, missing: 1}
		}
		return outcome{kind: Get, err: err}
	case Scan:
		return o.scan(ctx, key)
	}
	panic(fmt.Sprintf("workload %q was not checked", kind))
}

// mayMiss reports whether err says that a key has no value, and that is no error: not all keys were loaded.
func (o *executor) mayMiss(err error) bool {
	return !o.config.Load && errors.Is(err, client.ErrNotFound)
}

// scan is a function of its own because its loop makes variables escape, for every kind of operation.
func (o *executor) scan(ctx context.Context, start []byte) outcome {
	var rows uint64
	_, end := o.config.Range()
	for _, err := range o.client.Scan(ctx, client.ScanOptions{Start: start, End: end, Limit: ScanRows, PageRows: ScanRows}) {
		if err != nil {
			return outcome{kind: Scan, err: err}
		}
		rows++
	}
	return outcome{kind: Scan, rows: rows}
}
