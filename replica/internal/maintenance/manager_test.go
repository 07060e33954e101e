package maintenance

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

const longRetention = 10 * time.Minute

// testStore is a Store with a manager, and an engine in memory.
type testStore struct {
	*Manager
	t           testing.TB
	env         *envtest.Env
	revisions   fakeRevisions
	replicas    []*fakeReplica
	trackers    []*Tracker
	anyDiskFull bool
	activity    Activity
	requested   shard.Revision
	checked     []shard.ID
}

func newTestStore(t testing.TB, retention time.Duration) *testStore {
	h := &testStore{t: t, env: envtest.New(1)}
	engine, err := storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: h.env, Simulated: true, Fatal: func(err error) { panic(err) }})
	h.check(err)
	t.Cleanup(func() { h.check(engine.Close()) })
	h.Manager = NewManager(Config{Store: h, Revisions: &h.revisions, Env: h.env, Engine: engine, Queue: h.env, DiskPool: h.env,
		UnixNow: func() uint64 { return 1.8e9 + uint64(h.env.Now()/time.Second) },
		Logger:  slog.New(slog.DiscardHandler), Retention: retention, GCRate: 50_000, Quarantine: new(quarantine.Set)})
	h.env.Drain()
	return h
}

func (h *testStore) Trackers() []*Tracker                { return h.trackers }
func (h *testStore) AnyDiskFull() bool                   { return h.anyDiskFull }
func (h *testStore) ReportOrphans([]shard.LeasedKey)     {}
func (h *testStore) Activity() Activity                  { return h.activity }
func (h *testStore) RequestedCompaction() shard.Revision { return h.requested }
func (h *testStore) Tick()                               {}

func (h *testStore) check(err error) {
	if h.t.Helper(); err != nil {
		h.t.Fatal(err)
	}
}

// runFor lets time pass in short steps, and gives the replicas their turns in the meantime.
func (h *testStore) runFor(d time.Duration) {
	const step = 100 * time.Millisecond
	for ; d > 0; d -= step {
		h.env.Advance(min(d, step))
		for _, r := range h.replicas {
			for r.apply(); len(r.turnRequests) > 0; h.env.Drain() {
				r.turnRequests[0].run()
				r.turnRequests = r.turnRequests[1:]
			}
		}
	}
}

// versions returns the number of stored versions of a key.
func (h *testStore) versions(key string) int {
	v := h.cfg.Engine.NewView()
	versions, err := v.Versions([]byte(key), 1<<20)
	h.check(errors.Join(err, v.Close()))
	return len(versions)
}

type fakeRevisions struct {
	next, compacted shard.Revision
	alone           bool // else other nodes keep the compacted revision above all writes of this one
	compactions     int
	fail            error
}

func (x *fakeRevisions) Allocate(n int, done func(shard.Revision, error)) {
	x.next += shard.Revision(n)
	done(x.next-shard.Revision(n)+1, nil)
}

func (x *fakeRevisions) Compact(r shard.Revision, done func(shard.Revision, error)) {
	if !x.alone {
		done(shard.MaxRevision, nil)
		return
	}
	if x.compactions++; x.fail == nil {
		x.compacted = max(x.compacted, r)
	}
	done(x.compacted, x.fail)
}

// fakeReplica writes to the engine directly. Proposals and turns wait for apply and runFor.
type fakeReplica struct {
	*Tracker
	store        *testStore
	status       Status
	state        storage.ReplicaState
	indexedBytes uint64 // what IndexedSize returns; 0: there is no index
	busy         bool   // proposals are refused
	outline      []usage.Piece
	proposals    []func()
	turnRequests []turnRequest
}

type turnRequest struct {
	run       func()
	abandoned func(error)
}

// addShard adds the leader of a shard over [start, end).
func (h *testStore) addShard(id shard.ID, start, end string) *fakeReplica {
	r := &fakeReplica{store: h, status: Status{Stable: true, Leading: true, NeededByWatches: shard.MaxRevision}}
	r.state.Descriptor = shard.Descriptor{ID: id, Epoch: shard.Epoch{Version: 2}, Span: shard.Span{Start: []byte(start), End: []byte(end)}}
	r.Tracker = h.NewTracker(r, id, 1)
	h.replicas, h.trackers = append(h.replicas, r), append(h.trackers, r.Tracker)
	slices.SortFunc(h.trackers, func(a, b *Tracker) int { return cmp.Compare(a.shardID, b.shardID) })
	return r
}

func (r *fakeReplica) Status() Status {
	s := r.status
	s.Descriptor, s.GCThreshold, s.LastRevision = &r.state.Descriptor, r.state.GCThreshold, r.state.LastRevision
	return s
}

func (r *fakeReplica) State() (storage.ReplicaState, bool) { return r.state, true }

func (r *fakeReplica) IndexedSize() (keys, bytes uint64, ok bool) {
	return 1, r.indexedBytes, r.indexedBytes > 0
}

func (r *fakeReplica) IndexedOutline() []usage.Piece { return r.outline }

func (r *fakeReplica) CheckCounts() (add func([]byte), end func()) { return nil, func() {} }

func (r *fakeReplica) revisions() (threshold, last shard.Revision) {
	return r.state.GCThreshold, r.state.LastRevision
}

// Propose takes GC thresholds and the commands of checks.
func (r *fakeReplica) Propose(_, _ uint64, c *shard.Command, done func(raftgroup.Result, error)) bool {
	if r.busy {
		done(raftgroup.Result{}, shard.ErrBusy)
		return false
	}
	if c.Kind != shard.KindSetGCThreshold {
		r.proposals = append(r.proposals, func() { r.applyCheck(c) })
		return true
	}
	r.proposals = append(r.proposals, func() { r.state.GCThreshold = c.Revision; done(raftgroup.Result{}, nil) })
	return true
}

func (r *fakeReplica) apply() {
	for ; len(r.proposals) > 0; r.proposals = r.proposals[1:] {
		r.proposals[0]()
	}
}

func (r *fakeReplica) RunOnTurn(run func(), abandoned func(error)) {
	r.turnRequests = append(r.turnRequests, turnRequest{run, abandoned})
}

func (r *fakeReplica) stop() {
	for r.status = (Status{Sequence: 1, Stopped: true}); len(r.turnRequests) > 0; r.turnRequests = r.turnRequests[1:] {
		r.turnRequests[0].abandoned(shard.ErrStopped)
	}
}

func (r *fakeReplica) put(key, value string) {
	r.write(shard.Command{Kind: shard.KindPut, Key: []byte(key), Value: []byte(value)})
}
func (r *fakeReplica) delete(key string) {
	r.write(shard.Command{Kind: shard.KindDelete, Key: []byte(key)})
}

// write applies a put or a delete. Its header does not call it a create, so GC takes it for an overwrite.
func (r *fakeReplica) write(c shard.Command) {
	h, bytes := r.store, len(c.Key)+len(c.Value)
	h.revisions.next++
	r.turn(func(a *ApplyBatch) {
		header := storage.VersionHeader{Tombstone: c.Kind == shard.KindDelete}
		a.Batch.PutVersion(c.Key, h.revisions.next, header, c.Value)
		r.state.LastRevision = h.revisions.next
		r.state.Versions, r.state.Bytes = r.state.Versions+1, r.state.Bytes+uint64(bytes)
	})
	r.CountWrite(&c, bytes)
}

type brokenView struct{}

var errBroken = errors.New("a block with a bad checksum")

func (brokenView) Garbage(storage.GarbageOptions) (g storage.Garbage, _ error) { return g, errBroken }
func (brokenView) Sizes(storage.SizesOptions, func([]byte, int)) (s storage.Sizes, _ error) {
	return s, errBroken
}
func (brokenView) Close() error { return errBroken }

func TestTakeTurns(t *testing.T) {
	for after, want := range map[shard.ID][]shard.ID{0: {3, 9, 70}, 3: {9, 70, 3}, 69: {70, 3, 9}, 70: {3, 9, 70}} {
		var got []shard.ID
		for r := range takeTurns([]*Tracker{{shardID: 3}, {shardID: 9}, {shardID: 70}}, after) {
			got = append(got, r.shardID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %d: %v, want %v", after, got, want)
		}
	}
}

func (x *fakeRevisions) IsAllocated(r shard.Revision, done func(bool, error)) { done(r <= x.next, nil) }
