package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/sim"
)

const (
	// slots is the number of keys of a range that are in use at a time. All clients of the range
	// share them.
	slots = 3
	// opsPerKey is the number of operations after which a slot gets a new key. Checking a history
	// takes more than linear time.
	opsPerKey = 80
	// clientsPerRange is the number of native clients of a key range. They use no other range, so that
	// the availability of each range is measured separately.
	clientsPerRange = 2
	// think is the longest pause between two operations of a client.
	think = 10 * time.Millisecond
	// opTimeout is the timeout of an operation.
	opTimeout = 4 * time.Second
	// clientLibraries is the number of client libraries that all clients share.
	clientLibraries = 3
)

// workload is all clients of a run and their history.
type workload struct {
	clients       []*client.Client
	etcd          *clientv3.Client
	old           *oldClient // nil: the run has no upgrade
	recorder      sim.Recorder
	availability  *availability
	uniqueWrites  uniqueWrites
	seed          uint64
	failures      *failures
	started       time.Time
	working       sync.WaitGroup
	stopped       atomic.Bool
	suspended     atomic.Bool // writers wait between their operations
	slowed        atomic.Bool // they pause for up to lastingThink
	slots         [keyRanges][slots]slot
	revisionReads revisionReads
	bank          bank
	busy          busyShards
	watchers      watchers
	largeDeletes  largeDeletes
	newestVersion *atomic.Bool // see cluster

	done, undetermined, refused atomic.Int64 // operations by outcome; a failed read counts as refused
	etcdWrites, etcdReads       atomic.Int64 // those that were done through etcd's API
}

// slot holds the current key of a slot.
type slot struct {
	mu         sync.Mutex
	generation int
	ops        int
	lastRead   client.KeyValue // result of the last read
}

// openWorkload opens the client libraries.
func openWorkload(ctx context.Context, c *cluster, a *availability, seed uint64, started time.Time) (*workload, error) {
	etcd, err := openEtcdClient(c, c.Endpoints()...)
	if err != nil {
		return nil, err
	}
	wl := &workload{etcd: etcd, availability: a, seed: seed, failures: c.failures, newestVersion: &c.newestVersion, started: started}
	wl.busy.count, wl.busy.healing = c.busyShards, &c.healing
	for range clientLibraries {
		opened, err := client.Open(ctx, client.Options{Endpoints: c.Endpoints(), CertsDir: c.certs, CertName: chaosClient, DialTimeout: healTimeout, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			wl.close()
			return nil, err
		}
		wl.clients = append(wl.clients, opened)
	}
	return wl, nil
}

func (wl *workload) close() {
	_ = wl.etcd.Close()
	if wl.old != nil {
		wl.old.close()
	}
	for _, c := range wl.clients {
		_ = c.Close()
	}
}

// start starts the clients, and returns their number.
func (wl *workload) start() int {
	id := 0
	begin := func(work func(w *worker)) {
		w := &worker{workload: wl, id: id, client: wl.clients[id%len(wl.clients)], rnd: rand.New(rand.NewPCG(wl.seed, uint64(1000+id)))}
		w.keys = w.client
		id++
		wl.working.Go(func() { work(w) })
	}
	for keyRange := range keyRanges {
		for range clientsPerRange {
			begin(func(w *worker) { w.runOps(w, keyRange) })
		}
		begin(func(w *worker) { w.runOps(etcdWorker{w}, keyRange) })
	}
	for k := range uniqueKeyClients {
		begin(func(w *worker) { w.writeUniqueKeys(k) })
	}
	begin((*worker).readAtRevisions)
	for i := range transferClients {
		if i%2 == 0 {
			begin(func(w *worker) { w.transferMoney(w.transferWithTransact) })
		} else {
			begin(func(w *worker) { w.transferMoney(w.transferWithBatch) })
		}
	}
	for range auditors {
		begin((*worker).auditAccounts)
	}
	begin((*worker).deleteRanges)
	begin((*worker).revokeLeases)
	begin((*worker).countRanges)
	for bulk := range bulkPrefixes {
		begin(func(w *worker) { w.pursueDeletes(bulk) })
	}
	if wl.old != nil {
		for keyRange := range keyRanges {
			begin(func(w *worker) { w.runOps(newOldWorker(w), keyRange) })
		}
		begin(func(w *worker) { w.transferMoney(wl.old.transfer) })
	}
	for i := range wl.busy.count {
		begin(func(w *worker) { w.keepBusy(i) })
	}
	if wl.busy.count > 0 {
		wl.working.Go(wl.sampleCrowding)
	}
	return id
}

// stop stops the clients and waits for their last operations.
func (wl *workload) stop() {
	wl.stopped.Store(true)
	wl.working.Wait()
}

// worker is one client. It has one operation in flight.
type worker struct {
	*workload
	id      int
	client  *client.Client
	keys    keyClient // client, or the old one
	rnd     *rand.Rand
	written int
}

// keyClient has the calls of package client that read or write one key without a condition.
type keyClient interface {
	Put(ctx context.Context, key, value []byte, opts ...client.CallOption) (shard.Revision, error)
	Delete(ctx context.Context, key []byte, opts ...client.CallOption) (shard.Revision, error)
	Get(ctx context.Context, key []byte, opts ...client.CallOption) (client.KeyValue, error)
}

func (w *worker) pause() {
	longest := think
	if w.slowed.Load() {
		longest = lastingThink
	}
	time.Sleep(time.Duration(w.rnd.Int64N(int64(longest))))
	for w.suspended.Load() {
		time.Sleep(think)
	}
}

// rangePrefix returns the first byte of all keys in a range. Ranges divide the possible first
// bytes evenly.
func rangePrefix(keyRange int) string { return string([]byte{byte(keyRange * 256 / keyRanges)}) }

func registerKey(keyRange, slot, generation int) string {
	return fmt.Sprintf("%sr/%d/%06d", rangePrefix(keyRange), slot, generation)
}

// registers are the operations on single keys, through one of the two APIs. All but swap record themselves.
type registers interface {
	put(ctx context.Context, key string) error
	delete(ctx context.Context, key string) error
	get(ctx context.Context, key string) (client.KeyValue, error)
	swap(ctx context.Context, key string, compare shard.Compare, value string) (client.SwapResult, error)
}

// runOps runs random operations on the keys of a range.
func (w *worker) runOps(api registers, keyRange int) {
	for !w.stopped.Load() {
		i := w.rnd.IntN(slots)
		s := &w.slots[keyRange][i]
		key, seen := s.nextKey(keyRange, i)
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		var err error
		switch k := w.rnd.IntN(20); {
		case k < 7:
			err = api.put(ctx, key)
		case k < 9:
			err = api.delete(ctx, key)
		case k < 12:
			err = w.compareAndSwap(ctx, api, key, seen)
		default:
			var found client.KeyValue
			if found, err = api.get(ctx, key); err == nil {
				s.record(found)
			}
		}
		cancel()
		w.countResult(keyRange, err)
		w.pause()
	}
}

// nextKey returns the key of a slot for one operation, and the last value that was read.
func (s *slot) nextKey(keyRange, i int) (key string, seen client.KeyValue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ops++; s.ops > opsPerKey {
		s.generation, s.ops, s.lastRead = s.generation+1, 1, client.KeyValue{}
	}
	return registerKey(keyRange, i, s.generation), s.lastRead
}

func (s *slot) record(found client.KeyValue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRead = found
}

// countResult counts an operation by its outcome.
func (wl *workload) countResult(keyRange int, err error) {
	switch {
	case err == nil:
		wl.done.Add(1)
		wl.availability.completed(keyRange, time.Now())
	case errors.Is(err, shard.ErrUndetermined):
		wl.undetermined.Add(1)
	default:
		wl.refused.Add(1)
	}
}

// fullKey returns a user key with its keyspace, as the history and commands have it.
func fullKey(key string) string { return string(shard.UserKey([]byte(key))) }

func (w *worker) begin(kind shard.Kind, key, value string) *sim.Op {
	return w.recorder.Begin(&sim.Op{Client: w.id, Kind: kind, Key: fullKey(key), Value: value, Time: time.Since(w.started)})
}

// value returns a unique value.
func (w *worker) value() string {
	w.written++
	return fmt.Sprintf("%d.%d", w.id, w.written)
}

func (w *worker) put(ctx context.Context, key string) (err error) {
	value := w.value()
	o := w.begin(shard.KindPut, key, value)
	o.Revision, err = w.keys.Put(ctx, []byte(key), []byte(value))
	w.recorder.End(o, err)
	if err == nil {
		w.watchers.acknowledged.Store(o.Revision, key)
	}
	return err
}

func (w *worker) delete(ctx context.Context, key string) (err error) {
	o := w.begin(shard.KindDelete, key, "")
	o.Revision, err = w.keys.Delete(ctx, []byte(key))
	w.recorder.End(o, err)
	return err
}

// get reads a key. A missing value is not an error.
func (w *worker) get(ctx context.Context, key string) (client.KeyValue, error) {
	o := w.begin(shard.KindGet, key, "")
	kv, err := w.keys.Get(ctx, []byte(key))
	o.Found, o.Value, o.Revision = err == nil, string(kv.Value), kv.Revision
	w.recorder.End(o, err)
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return kv, err
}

// compareAndSwap compares with the last known value. It often fails, because other clients write,
// too.
func (w *worker) compareAndSwap(ctx context.Context, api registers, key string, seen client.KeyValue) error {
	value := w.value()
	compare := shard.Compare{Kind: shard.CompareAbsent}
	if seen.Revision != 0 && w.rnd.IntN(2) == 0 {
		compare = shard.Compare{Kind: shard.CompareRevision, Revision: seen.Revision}
	} else if seen.Revision != 0 {
		compare = shard.Compare{Kind: shard.CompareValue, Value: seen.Value}
	}
	full := []byte(fullKey(key))
	compare.Key = full
	c := w.recorder.BeginMultiOp(&sim.MultiOp{Client: w.id, Time: time.Since(w.started), Command: shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{compare},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: full, Value: []byte(value)}}, Else: []shard.BatchOp{{Kind: shard.KindGet, Key: full}}}})
	res, err := api.swap(ctx, key, compare, value)
	if err == nil {
		result := shard.Result{Found: res.Current.Revision != 0, Revision: res.Current.Revision, Value: res.Current.Value}
		if res.Swapped {
			w.watchers.acknowledged.Store(res.Revision, key)
			result = shard.Result{Revision: res.Revision}
		}
		c.Result = shard.Result{Found: res.Swapped, Revision: res.Revision, Results: []shard.Result{result}}
	}
	w.recorder.EndMultiOp(c, err)
	return err
}

func (w *worker) swap(ctx context.Context, key string, compare shard.Compare, value string) (client.SwapResult, error) {
	condition := client.IfAbsent()
	switch compare.Kind {
	case shard.CompareRevision:
		condition = client.IfRevision(compare.Revision)
	case shard.CompareValue:
		condition = client.IfValue(compare.Value)
	}
	return w.client.CompareAndSwap(ctx, []byte(key), condition, []byte(value))
}

// readAllKeys reads every key that was ever in use.
func (wl *workload) readAllKeys(ctx context.Context) error {
	type place struct{ where, slot, generation int }
	var places []place
	for keyRange := range keyRanges {
		for i := range slots {
			for g := range wl.slots[keyRange][i].generation + 1 {
				places = append(places, place{keyRange, i, g})
			}
		}
	}
	return inParallel(len(places), func(g int) func(int) error {
		w := &worker{workload: wl, id: 2000 + g, keys: wl.clients[g%len(wl.clients)]}
		return func(i int) error {
			p := places[i]
			_, err := w.get(ctx, registerKey(p.where, p.slot, p.generation))
			return err
		}
	})
}
