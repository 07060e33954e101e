package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/sim"
)

// keyWindow is a few successive keys of a slot, read at one revision.
type keyWindow struct {
	revision                   shard.Revision
	allocated                  time.Time
	keyRange, slot, first, end int // generations [first, end)
}

// revisionReads keeps windows that were read, so that the reads can be repeated.
type revisionReads struct {
	mu   sync.Mutex
	kept []keyWindow
}

const (
	revisionReadsMax = 400
	// revisionReadPause is the time between two rounds of readAtRevisions.
	revisionReadPause = 300 * time.Millisecond
	// retentionMin is how long a revision is certainly readable. It is less than the minute that is
	// left of the default retention while a disk is full.
	retentionMin = 50 * time.Second
)

func (r *revisionReads) remember(w keyWindow, at int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.kept) < revisionReadsMax {
		r.kept = append(r.kept, w)
	} else {
		r.kept[at%revisionReadsMax] = w
	}
}

func (r *revisionReads) all() []keyWindow {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]keyWindow(nil), r.kept...)
}

// readAtRevisions allocates revisions and reads the current keys of all ranges at them. It also
// repeats earlier reads, at any replica.
func (w *worker) readAtRevisions() {
	for !w.stopped.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		rev, err := w.newestRevision(ctx)
		cancel()
		if err == nil {
			w.readSlots(rev)
		}
		for range 4 {
			if kept := w.revisionReads.all(); len(kept) > 0 {
				w.tryRead(kept[w.rnd.IntN(len(kept))], true)
			}
		}
		time.Sleep(revisionReadPause)
	}
}

// newestRevision asks for the newest revision.
func (w *worker) newestRevision(ctx context.Context) (rev shard.Revision, err error) {
	o := w.recorder.Begin(&sim.Op{Client: w.id, Kind: shard.KindAllocate, Time: time.Since(w.started)})
	rev, err = w.client.Revision(ctx)
	o.Revision = rev
	w.recorder.End(o, err)
	return rev, err
}

// readSlots reads the current keys of all ranges at one revision.
func (w *worker) readSlots(rev shard.Revision) {
	allocated := time.Now()
	for keyRange := range keyRanges {
		for i := range slots {
			s := &w.slots[keyRange][i]
			s.mu.Lock()
			now := s.generation
			s.mu.Unlock()
			v := keyWindow{revision: rev, allocated: allocated, keyRange: keyRange, slot: i, first: max(0, now-1), end: now + 1}
			if w.tryRead(v, false) {
				w.revisionReads.remember(v, w.rnd.IntN(revisionReadsMax))
			}
		}
	}
}

// tryRead reads a window with the timeout of an operation.
func (w *worker) tryRead(v keyWindow, anyReplica bool) bool {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	err := w.readWindow(ctx, v, anyReplica)
	w.countResult(v.keyRange, err)
	return err == nil
}

// readWindow reads a window, and records the result for each of its keys.
func (w *worker) readWindow(ctx context.Context, v keyWindow, anyReplica bool) error {
	o := client.ScanOptions{Start: []byte(registerKey(v.keyRange, v.slot, v.first)), End: []byte(registerKey(v.keyRange, v.slot, v.end)), Revision: v.revision, AnyReplica: anyReplica}
	call := time.Since(w.started)
	found := map[string]client.KeyValue{}
	for kv, err := range w.client.Scan(ctx, o) {
		if err != nil {
			w.checkRefusal(err, v.revision, v.allocated)
			return err
		}
		found[string(kv.Key)] = client.KeyValue{Value: bytes.Clone(kv.Value), Revision: kv.Revision}
	}
	var reads []*sim.RevisionRead
	for g := v.first; g < v.end; g++ {
		key := registerKey(v.keyRange, v.slot, g)
		kv, there := found[key]
		delete(found, key)
		reads = append(reads, &sim.RevisionRead{Revision: v.revision, Key: fullKey(key), Found: there, Value: string(kv.Value), FoundRevision: kv.Revision, RevisionChosen: true, Client: w.id, Time: call})
	}
	for key := range found {
		w.failures.fail("a scan at revision %d found %q, which was never written", v.revision, key)
	}
	w.recorder.AddReads(reads...)
	return nil
}

// checkRefusal fails the run if a scan at a revision that must be readable was refused.
func (wl *workload) checkRefusal(err error, at shard.Revision, allocated time.Time) {
	if (errors.Is(err, shard.ErrCompacted) || errors.Is(err, shard.ErrFutureRevision)) && time.Since(allocated) < retentionMin {
		wl.failures.fail("a scan at revision %d, allocated %v ago, was refused: %v", at, time.Since(allocated).Round(time.Millisecond), err)
	}
}

// repeatReads repeats all kept reads, at leaders and at any replica. Then it scans the whole
// keyspace several times at one revision.
func (wl *workload) repeatReads(ctx context.Context) error {
	kept := wl.revisionReads.all()
	err := inParallel(2*len(kept), func(g int) func(int) error {
		w := &worker{workload: wl, id: 3000 + g, client: wl.clients[g%len(wl.clients)]}
		return func(i int) error {
			v := kept[i/2]
			if err := w.readWindow(ctx, v, i%2 == 0); err != nil && !(errors.Is(err, shard.ErrCompacted) && time.Since(v.allocated) >= retentionMin) {
				return err
			}
			return nil
		}
	})
	if err != nil {
		return err
	}
	rev, err := wl.clients[0].Revision(ctx)
	if err != nil {
		return err
	}
	first, err := digestScan(ctx, wl.clients[0], client.ScanOptions{Revision: rev})
	if err != nil {
		return err
	}
	for i, o := range []client.ScanOptions{{Revision: rev, AnyReplica: true}, {Revision: rev, PageRows: 70}} {
		again, err := digestScan(ctx, wl.clients[(i+1)%len(wl.clients)], o)
		if err != nil {
			return err
		}
		if again != first {
			wl.failures.fail("a scan of everything at revision %d was repeated and returned something else: %v, then %v", rev, first, again)
		}
	}
	return nil
}

// scanDigest is the digest of a scan.
type scanDigest struct {
	rows int
	hash string
}

func (c scanDigest) String() string { return fmt.Sprintf("%d rows of hash %x", c.rows, c.hash) }

// digestScan returns the digest of a scan, with everything that a row has.
func digestScan(ctx context.Context, reader *client.Client, o client.ScanOptions) (c scanDigest, err error) {
	h := sha256.New()
	for kv, err := range reader.Scan(ctx, o) {
		if err != nil {
			return c, err
		}
		c.rows++
		fmt.Fprintf(h, "%d %q %d %v %q\n", c.rows, kv.Key, kv.Revision, kv.KeyMeta, kv.Value)
	}
	c.hash = string(h.Sum(nil))
	return c, nil
}
