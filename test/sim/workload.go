package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Workload is a set of clients that write and read a few keys in every possible way, with several
// operations in flight. It records their history.
type Workload struct {
	cluster     *Cluster
	cfg         WorkloadConfig
	history     *History
	clients     []*workloadClient
	raw         *RawClient // set by Start
	clientsMade int        // number of clients created so far
	keys        [][]byte   // full keys, in order
	valuesMade  int        // number of unique values and keys so far
	observed    observations
	leases      [leaseSlots]shard.LeaseID
	wide        wideLeases
	watchers    []*watcher // also those that have ended
	started     bool
	stopped     bool

	outboxPasses []*outboxPass // that have rows

	acked          []ackedWrite  // in order of time
	connectedSince time.Duration // see checkStale; 0: never

	Operations                          int // that returned
	Acked, Undetermined, Refused, Reads int // by outcome
	MultiOps                            int // acknowledged batches and delete-ranges
	Events                              int // that watches have delivered
	Fragments                           int // answers of watches that end within a revision
	RefusedFull                         int // because of a full disk
	RevisionReads, Compacted            int // reads at a revision: answered, and refused as below the GC threshold

	Adds           AddCounts
	Outbox         OutboxCounts
	OrderedBatches int // acknowledged ones that have written
}

// workloadClient is one client core and its operations in flight. Clients have different habits:
// one that mostly reads finds bugs that busy writers miss.
type workloadClient struct {
	workload *Workload
	id       int
	env      *Env
	core     *router.Router
	running  int // operations in flight

	writePercent int
	atNode       bool              // core is the router of a node
	retries      int               // see router.Config
	resumable    []*resumableWrite // writes in flight that another client can resume
	basicOpsOnly bool              // no batches, delete-ranges or reads at a revision
	timeoutMax   time.Duration     // longest timeout of an operation
}

// WorkloadConfig describes a workload.
type WorkloadConfig struct {
	Clients           int
	Concurrent        int           // operations in flight of one client
	Keys              int           // spread over the user keyspace
	ValueBytes        int           // longest value
	Think             time.Duration // longest pause between two operations
	RawClientInterval time.Duration // mean pause between two operations of the raw client
	ResumableOf8      int           // share of resumable writes, in eighths; 0: one eighth
	BasicOpsOnly      bool          // only puts, deletes, gets and scans of the latest state
	Transactions      int           // share of batches on keys of any shards in all operations, in percent
	LeaseInterval     time.Duration // longest pause between two commands of a client about leases; 0: no leases
	Watchers          int           // of one client at a time
	nodeWatches, adds bool          // see Config
	ordered           bool          // see Config.OrderedBatches
	outbox            bool          // see Config.Outbox
	readers           bool          // see Config.Readers
	// LargeDeleteInterval is the longest pause between two large deletes of any clients; 0: none.
	LargeDeleteInterval time.Duration
	// LongBatches is the number of batches with more than shard.BatchOpsMax elements.
	LongBatches int
}

// NewWorkload creates the clients. Start starts them.
func NewWorkload(c *Cluster, cfg WorkloadConfig) *Workload {
	w := &Workload{cluster: c, cfg: cfg, history: &History{}, observed: observations{loop: c.loop, values: make(map[string]version)}}
	c.checker.writes.leases.onDelete = w.recordLeaseDelete
	for i := range cfg.Keys {
		w.keys = append(w.keys, shard.UserKey(fmt.Appendf([]byte{byte(i * 256 / cfg.Keys)}, "key%d", i)))
	}
	for range cfg.Clients {
		w.clients = append(w.clients, w.newClient())
	}
	return w
}

func (w *Workload) newClient() *workloadClient {
	l := w.cluster.loop
	w.clientsMade++
	name := fmt.Sprintf("c%d", w.clientsMade)
	e := l.NewEnv(name, exactClockRate)
	return &workloadClient{workload: w, id: w.clientsMade, env: e,
		core: router.New(router.Config{Env: e, Dialer: &Dialer{net: w.cluster.net, name: name, env: e},
			Endpoints: w.cluster.addresses(), Cluster: w.cluster.ID, Logger: w.cluster.logger(name)}),
		writePercent: []int{5, 50, 90}[l.rand.IntN(3)],
		retries:      []int{0, 0, 1, -1}[l.rand.IntN(4)],
		basicOpsOnly: w.cfg.BasicOpsOnly || l.rand.IntN(4) == 0,
		timeoutMax:   []time.Duration{300 * time.Millisecond, time.Second, 4 * time.Second}[l.rand.IntN(3)]}
}

// Start starts the clients.
func (w *Workload) Start() {
	w.started = true
	for _, k := range w.clients {
		k.start()
	}
	w.raw = NewRawClient(w, w.cfg.RawClientInterval)
	w.raw.Start()
	if w.cfg.LargeDeleteInterval > 0 {
		w.scheduleLargeDelete()
	}
	w.scheduleLongBatches()
	if w.cfg.nodeWatches {
		w.scheduleNodeWatch()
	}
}

// Replace ends a client as a crash does, and starts a new one. Operations in flight never return,
// but the new client resumes the resumable writes.
func (w *Workload) Replace(i int) {
	old := w.clients[i]
	old.env.Close()
	w.cluster.net.clientExited(old.env)
	w.clients[i] = w.newClient()
	if w.started && !w.stopped {
		w.clients[i].start()
		w.clients[i].resume(old.resumable)
	}
}

// SlowDown lets the clients pause for long between operations, except for large deletes. That makes simulated time cheap.
func (w *Workload) SlowDown() {
	w.cfg.Think, w.raw.interval = max(w.cfg.Think, time.Second), max(w.raw.interval, 200*time.Millisecond)
	if w.cfg.LeaseInterval > 0 {
		w.cfg.LeaseInterval = max(w.cfg.LeaseInterval, 2*time.Second)
	}
}

// Stop starts no further operation. Those in flight continue until they return.
func (w *Workload) Stop() { w.stopped = true }

// Idle reports whether all operations of living clients have returned.
func (w *Workload) Idle() bool {
	return !slices.ContainsFunc(w.clients, func(k *workloadClient) bool { return k.running > 0 })
}

// Close ends the clients.
func (w *Workload) Close() {
	for _, k := range w.clients {
		k.env.Close()
	}
}

func (wc *workloadClient) start() {
	for range wc.workload.cfg.Concurrent {
		wc.scheduleNext()
	}
	for range wc.workload.cfg.Watchers {
		wc.scheduleWatch()
	}
	if wc.workload.cfg.LeaseInterval > 0 {
		wc.scheduleLeaseOp()
	}
	if wc.workload.cfg.adds {
		wc.scheduleAdd()
	}
	if wc.workload.cfg.ordered {
		wc.scheduleOrderedBatch()
	}
	if wc.workload.cfg.outbox {
		wc.scheduleAppend()
		wc.followOutbox(outboxPrefix, false)
	}
	if wc.workload.cfg.readers {
		wc.scheduleReader()
	}
}

func (wc *workloadClient) scheduleNext() {
	wc.env.after(wc.workload.cluster.loop.between(0, wc.workload.cfg.Think), "think", func() {
		if !wc.workload.stopped {
			wc.runRandomOp(wc.scheduleNext)
		}
	})
}

// runRandomOp runs a random operation.
func (wc *workloadClient) runRandomOp(then func()) {
	l := wc.workload.cluster.loop
	key := wc.workload.keys[l.rand.IntN(len(wc.workload.keys))]
	timeout := l.between(wc.timeoutMax/10, wc.timeoutMax)
	cancelAt := time.Duration(0)
	if l.chance(10) {
		cancelAt = l.between(0, 20*time.Millisecond)
	}
	if !wc.basicOpsOnly && l.rand.IntN(100) < wc.workload.cfg.Transactions {
		wc.runMultiOp(wc.transaction(key), timeout, cancelAt, then)
		return
	}
	if l.rand.IntN(100) < wc.writePercent {
		wc.runRandomWrite(key, timeout, cancelAt, then)
		return
	}
	if !wc.basicOpsOnly && l.rand.IntN(3) == 0 {
		wc.readRandomRevision(key, timeout, then)
		return
	}
	if l.rand.IntN(6) > 0 {
		wc.get(key, timeout, func(error) { then() })
		return
	}
	wc.scan(shard.Command{Kind: shard.KindScan, Start: key, Reverse: l.rand.IntN(2) == 0, Limit: uint64(l.rand.IntN(5))}, timeout, then)
}

// runRandomWrite runs a random write of a key.
func (wc *workloadClient) runRandomWrite(key []byte, timeout, cancelAt time.Duration, then func()) {
	l := wc.workload.cluster.loop
	kind := l.rand.IntN(16)
	switch {
	case kind < 2:
		wc.write(&Op{Kind: shard.KindDelete}, shard.Command{Kind: shard.KindDelete, Key: key}, timeout, cancelAt, then)
	case kind < 6 && !wc.basicOpsOnly:
		wc.runMultiOp(wc.compareAndSwap(key), timeout, cancelAt, then)
	case kind < 8 && !wc.basicOpsOnly:
		wc.runMultiOp(wc.batch(key), timeout, cancelAt, then)
	case kind < 9 && !wc.basicOpsOnly:
		wc.runMultiOp(wc.deleteRange(key), timeout, cancelAt, then)
	default:
		value := wc.workload.value(wc.id)
		wc.write(&Op{Kind: shard.KindPut, Value: value}, shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value), Lease: wc.workload.randomLease()}, timeout, cancelAt, then)
	}
}

// value returns a new value: unique, and of random length. Every second one does not compress.
func (w *Workload) value(id int) string {
	w.valuesMade++
	v := fmt.Sprintf("c%d.%d|", id, w.valuesMade)
	n := w.cluster.loop.rand.IntN(w.cfg.ValueBytes + 1)
	padding := []byte(strings.Repeat("v", max(0, n-len(v))))
	if w.valuesMade%2 == 0 {
		random := rand.NewPCG(uint64(id), uint64(w.valuesMade))
		for i := range padding {
			padding[i] = 'a' + byte(random.Uint64()%26)
		}
	}
	return v + string(padding)
}

func (wc *workloadClient) write(o *Op, cmd shard.Command, timeout, cancelAt time.Duration, then func()) {
	wc.begin(o, cmd.Key)
	if startRevision, ok := wc.maybeResumable(); ok {
		wc.writeResumable(cmd, startRevision, timeout, then, func(wc *workloadClient, then func()) func(shard.Result, error) { return wc.onWriteResult(o, then) })
		return
	}
	wc.do(cmd, router.Options{Timeout: timeout}, cancelAt, wc.onWriteResult(o, then))
}

// onWriteResult returns the callback for the result of a write.
func (wc *workloadClient) onWriteResult(o *Op, then func()) func(shard.Result, error) {
	return func(res shard.Result, err error) {
		outcome := classify(err)
		switch outcome {
		case done:
			wc.workload.Acked++
			o.Revision = res.Revision
			acked := ackedWrite{wc.workload.cluster.loop.now, wc.env.name, []byte(o.Key), res.Revision}
			wc.workload.acked = append(wc.workload.acked, acked)
			wc.workload.observed.recordRevision(res.Revision)
			if res.Revision == 0 {
				wc.workload.cluster.checker.Fail("a write was acknowledged without a revision: %v", o)
			}
		case undetermined:
			wc.workload.Undetermined++
		default:
			wc.workload.Refused++
		}
		wc.workload.history.End(o, outcome)
		wc.traceOp(o, err)
		then()
	}
}

func (wc *workloadClient) get(key []byte, timeout time.Duration, then func(error)) {
	o := wc.begin(&Op{Kind: shard.KindGet}, key)
	wc.do(shard.Command{Kind: shard.KindGet, Key: key}, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		o.Found, o.Value, o.Revision = res.Found, string(res.Value), res.Revision
		outcome := refused
		if err == nil {
			outcome = done
			wc.workload.Reads++
			if !res.Found {
				o.Value, o.Revision = "", 0
			}
			wc.workload.observed.recordValue(o.Key, version{revision: o.Revision, found: o.Found, value: o.Value})
		}
		wc.workload.history.End(o, outcome)
		wc.traceOp(o, err)
		then(err)
	})
}

// scan reads a page between the command's Start and a random key. The page gives the value of
// every key that it covers.
func (wc *workloadClient) scan(cmd shard.Command, timeout time.Duration, then func()) {
	other := wc.workload.keys[wc.workload.cluster.loop.rand.IntN(len(wc.workload.keys))]
	span := shard.Span{Start: cmd.Start, End: append(bytes.Clone(other), 0)}
	if bytes.Compare(span.Start, span.End) >= 0 {
		span = shard.Span{Start: other, End: append(bytes.Clone(cmd.Start), 0)}
	}
	cmd.Start, cmd.End = span.Start, span.End
	var ops []*Op
	for _, key := range wc.workload.keys {
		if span.Contains(key) {
			ops = append(ops, wc.begin(&Op{Kind: shard.KindGet}, key))
		}
	}
	wc.do(cmd, router.Options{Timeout: timeout}, 0, func(res shard.Result, err error) {
		page := span
		if err == nil {
			wc.workload.Reads++
			page = wc.checkPage(&cmd, &res)
		}
		rows := rowsByKey(&res)
		for _, o := range ops {
			outcome := refused
			if err == nil && page.Contains([]byte(o.Key)) {
				outcome = done
				if row := rows[o.Key]; row != nil {
					o.Found, o.Value, o.Revision = true, string(row.Value), row.Revision
				}
			}
			wc.workload.history.End(o, outcome)
			if outcome == done && res.Revision != 0 {
				wc.workload.history.AddRead(&RevisionRead{Revision: res.Revision, Shard: o.Shard, Key: o.Key, Found: o.Found, Value: o.Value, FoundRevision: o.Revision, Client: wc.id, Call: o.Call, Time: o.Time})
			}
		}
		if err == nil && res.Revision != 0 {
			wc.workload.observed.recordRevision(res.Revision)
		}
		wc.traceScan(&cmd, &res, err)
		then()
	})
}

func rowsByKey(res *shard.Result) map[string]*shard.Row {
	rows := make(map[string]*shard.Row, len(res.Rows))
	for i := range res.Rows {
		rows[string(res.Rows[i].Key)] = &res.Rows[i]
	}
	return rows
}

func (wc *workloadClient) traceScan(cmd *shard.Command, res *shard.Result, err error) {
	wc.workload.cluster.trace.Detail(wc.workload.cluster.loop.now, wc.env.name, "scan [%s, %s) reverse=%v at %d: %d rows, revision %d, resume %s, %v",
		shard.FormatKey(cmd.Start), shard.FormatKey(cmd.End), cmd.Reverse, cmd.Revision, len(res.Rows), res.Revision, shard.FormatKey(res.Resume), err)
}

// checkPage returns the part of a scan's span that its page covers. It rejects rows that are out
// of order, outside the page, or too many.
func (wc *workloadClient) checkPage(cmd *shard.Command, res *shard.Result) shard.Span {
	page := shard.Span{Start: cmd.Start, End: cmd.End}
	if res.Resume != nil && cmd.Reverse {
		page.Start = res.Resume
	} else if res.Resume != nil {
		page.End = res.Resume
	}
	if cmd.Limit > 0 && uint64(len(res.Rows)) > cmd.Limit {
		wc.workload.cluster.checker.Fail("a scan of at most %d rows returned %d", cmd.Limit, len(res.Rows))
	}
	for i := range res.Rows {
		row := &res.Rows[i]
		if bytes.Compare(row.Key, page.Start) < 0 || bytes.Compare(row.Key, page.End) >= 0 {
			wc.workload.cluster.checker.Fail("a scan of [%x, %x) returned row %x, outside its page [%x, %x)", cmd.Start, cmd.End, row.Key, page.Start, page.End)
		}
		if i > 0 && (bytes.Compare(res.Rows[i-1].Key, row.Key) < 0) == cmd.Reverse {
			wc.workload.cluster.checker.Fail("a scan's rows are out of order: %x, %x, reverse=%v", res.Rows[i-1].Key, row.Key, cmd.Reverse)
		}
	}
	return page
}

func (wc *workloadClient) begin(o *Op, key []byte) *Op {
	o.Client, o.Key, o.Shard, o.Time = wc.id, string(key), wc.workload.cluster.shardOf(key), wc.workload.cluster.loop.now
	return wc.workload.history.Begin(o)
}

// do runs a command in the client core. If cancelAt is not 0, it cancels the command then.
func (wc *workloadClient) do(cmd shard.Command, options router.Options, cancelAt time.Duration, finish func(shard.Result, error)) {
	returned := false
	wc.running++
	options.MaxRetries = wc.retries
	ck := wc.workload.cluster.checker
	if cmd.Kind == shard.KindCompact {
		ck.compaction.requested = max(ck.compaction.requested, cmd.Revision)
	}
	before, began, active := ck.compaction.answered, ck.loop.fastestNow(), ck.versions.active
	cancel := wc.core.DoWith(cmd, options, func(res shard.Result, err error) {
		if returned {
			wc.workload.cluster.checker.Fail("an operation of client %d returned twice: %+v", wc.id, cmd)
			return
		}
		returned = true
		wc.running--
		wc.workload.Operations++
		restoring := wc.atNode && errors.Is(err, shard.ErrRestoring) // see router.Config.RestoringIsFinal
		if !restoring && !ck.isTimeoutOfFastClock(began, err) && !isRefusedAsEarly(&cmd, active, err) {
			wc.workload.checkCallerError(&cmd, err)
		}
		ck.checkOracleAnswer(before, &cmd, &res, err)
		ck.checkKeyMeta(&cmd, &res)
		finish(res, err)
	})
	if cancelAt > 0 {
		wc.env.after(cancelAt, "cancel", func() {
			if !returned {
				cancel()
			}
		})
	}
}

func (wc *workloadClient) traceOp(o *Op, err error) {
	kind := o.Kind.Name()
	wc.workload.cluster.trace.Detail(wc.workload.cluster.loop.now, wc.env.name, "%s %s %q revision %d, called at %v: %v", kind, shard.FormatKey([]byte(o.Key)), trimPadding(o.Value), o.Revision, o.Time, err)
}

// ReadAll reads every key through the first client, with retries, and then calls then.
func (w *Workload) ReadAll(then func()) {
	k := w.clients[0]
	var read func(i int)
	read = func(i int) {
		if i == len(w.keys) {
			then()
			return
		}
		k.get(w.keys[i], 5*time.Second, func(err error) {
			if err != nil {
				k.env.after(100*time.Millisecond, "again", func() { read(i) })
				return
			}
			read(i + 1)
		})
	}
	k.env.after(0, "read all", func() { read(0) })
}
