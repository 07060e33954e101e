package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// buckets is the number of values that follow the prefix of a key, as two digits. The tests split between them.
const buckets = 100

// operation is a kind of operation. Each is checked, and some make several calls.
type operation struct {
	kind   string
	weight int
	run    func(*worker, context.Context) error
}

var operations = []operation{
	{"get", 7, (*worker).get},
	{"put", 4, (*worker).put},
	{"insert", 2, (*worker).insert},
	{"delete", 1, (*worker).delete},
	{"swap", 2, (*worker).swap},
	{"stale swap", 1, (*worker).swapStale},
	{"transaction", 2, (*worker).transact},
	{"lease", 1, (*worker).lease},
}

// worker has one operation in flight, on keys that only it writes.
type worker struct {
	*load
	id     int
	rnd    *rand.Rand
	keys   map[string]version // that have a value, without those of insert
	values int
}

func newWorker(l *load, id int) *worker {
	return &worker{load: l, id: id, rnd: rand.New(rand.NewPCG(uint64(id), 0)), keys: map[string]version{}}
}

// run begins an operation every interval. After a slow one it catches up, so that a cluster that stalls gets no
// less load.
func (w *worker) run(interval time.Duration) {
	var deck []operation
	for _, o := range operations {
		for range o.weight {
			deck = append(deck, o)
		}
	}
	due := time.Now().Add(time.Duration(w.rnd.Float64() * float64(interval)))
	for i := 0; !w.stopped.Load(); i, due = (i+1)%len(deck), due.Add(interval) {
		if i == 0 {
			w.rnd.Shuffle(len(deck), func(a, b int) { deck[a], deck[b] = deck[b], deck[a] })
		}
		time.Sleep(time.Until(due))
		o, began := deck[i], time.Now()
		if o.kind == "lease" && w.noLeases.Load() {
			o = operations[0]
		}
		check(o.kind, within(func(ctx context.Context) error { return o.run(w, ctx) }))
		w.count(o.kind, time.Since(began))
	}
}

func (w *worker) keyIn(bucket int) string {
	return fmt.Sprintf("%s%02d/%d", w.prefix(), bucket%buckets, w.id)
}

func (w *worker) key() string { return w.keyIn(w.rnd.IntN(buckets)) }

// value returns a value that no other write has.
func (w *worker) value() string {
	w.values++
	return fmt.Sprintf("%d.%d", w.id, w.values)
}

func (w *worker) wrote(key string, v version) {
	w.ledger.acknowledge(key, v)
	if w.keys[key] = v; v.value == "" {
		delete(w.keys, key)
	}
}

// expect returns an error unless a key is as right wants it.
func expect(ctx context.Context, s store, key string, right func(version) bool) error {
	v, err := s.get(ctx, key)
	if err == nil && !right(v) {
		return fmt.Errorf("a get of %s returns %v", key, v)
	}
	return err
}

func (w *worker) get(ctx context.Context) error {
	key := w.key()
	if err := expect(ctx, w.store, key, func(v version) bool { return v == w.keys[key] }); err != nil {
		return fmt.Errorf("%w; the last write was %v", err, w.keys[key])
	}
	return nil
}

func (w *worker) put(ctx context.Context) error { return w.putKey(ctx, w.key()) }

func (w *worker) putKey(ctx context.Context, key string) error {
	value := w.value()
	revision, err := w.store.put(ctx, key, value, noLease)
	w.wrote(key, version{value, revision})
	return err
}

// insert writes a key that is never written again, so that no later write hides its loss.
func (w *worker) insert(ctx context.Context) error {
	value := w.value()
	key := w.key() + "/" + value
	revision, err := w.store.put(ctx, key, value, noLease)
	w.ledger.acknowledge(key, version{value, revision})
	return err
}

// presentKey returns a key with a value. The two clients differ in what they return for a delete of another.
func (w *worker) presentKey(ctx context.Context) (string, error) {
	key := w.key()
	if _, present := w.keys[key]; present {
		return key, nil
	}
	return key, w.putKey(ctx, key)
}

func (w *worker) delete(ctx context.Context) error {
	key, err := w.presentKey(ctx)
	if err != nil {
		return err
	}
	revision, err := w.store.delete(ctx, key)
	w.wrote(key, version{"", revision})
	return err
}

func (w *worker) swap(ctx context.Context) error {
	key, value := w.key(), w.value()
	revision, err := w.store.swap(ctx, key, w.keys[key].revision, value)
	if err == nil && revision == 0 {
		return fmt.Errorf("%s does not have the revision of its last write, %v", key, w.keys[key])
	}
	w.wrote(key, version{value, revision})
	return err
}

func (w *worker) swapStale(ctx context.Context) error {
	key, err := w.presentKey(ctx)
	if err != nil {
		return err
	}
	revision, err := w.store.swap(ctx, key, w.keys[key].revision-1, w.value())
	if err == nil && revision != 0 {
		return fmt.Errorf("%s was swapped at a revision before that of its last write, %v", key, w.keys[key])
	}
	return err
}

// transact writes three keys that are far apart, and so in several shards.
func (w *worker) transact(ctx context.Context) error {
	first := w.rnd.IntN(buckets)
	var changes []change
	for i := range 3 {
		key := w.keyIn(first + i*buckets/3)
		changes = append(changes, change{key, w.keys[key], w.value()})
	}
	revision, err := w.store.transact(ctx, changes)
	for _, c := range changes {
		w.wrote(c.key, version{c.value, revision})
	}
	return err
}

// lease follows a key from the grant of its lease to the revocation.
func (w *worker) lease(ctx context.Context) error {
	key, value := fmt.Sprintf("%s-leased/%d", w.name, w.id), w.value()
	id, err := w.store.grant(ctx)
	if err != nil {
		return err
	}
	if _, err := w.store.put(ctx, key, value, id); err != nil {
		return err
	}
	if err := w.store.confirm(ctx, id); err != nil {
		return err
	}
	if err := expect(ctx, w.store, key, func(v version) bool { return v.value == value }); err != nil {
		return err
	}
	if err := w.store.revoke(ctx, id); err != nil {
		return err
	}
	return expect(ctx, w.store, key, func(v version) bool { return v == version{} })
}
