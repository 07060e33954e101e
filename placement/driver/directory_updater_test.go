package driver

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/metatest"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// updaterTest is the updater of node 1 over a directory in memory.
type updaterTest struct {
	t   *testing.T
	env *envtest.Env
	kv  *metatest.KV
	*DirectoryUpdater
	ds []shard.Descriptor
}

func newUpdaterTest(t *testing.T, users int) *updaterTest {
	e := envtest.New(3)
	kv := metatest.NewKV(e, 4*time.Millisecond)
	c := catalog.New(kv, e, e.NewQueue("catalog"))
	ds, err := catalog.InitialDescriptors(1, users)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range catalog.BootstrapRecords(router.NodeRecord{ID: 1, Incarnation: 1}, ds) {
		kv.Put(w.Key, w.Value)
	}
	return &updaterTest{t: t, env: e, kv: kv, ds: ds, DirectoryUpdater: NewDirectoryUpdater(DirectoryUpdaterConfig{Node: 1, Env: e, Directory: c})}
}

// changed returns shard i's descriptor with a configuration version.
func (f *updaterTest) changed(i int, conf uint64) shard.Descriptor {
	d := f.ds[i].Clone()
	d.Epoch.ConfVersion = conf
	return d
}

func (f *updaterTest) entry(i int) router.DirectoryRecord {
	f.t.Helper()
	e, err := router.DecodeDirectoryRecord(f.kv.Get(router.DirectoryKey(f.ds[i].Span.Start)))
	if err != nil {
		f.t.Fatal(err)
	}
	return e
}

// finish waits a minute and checks that no update is left.
func (f *updaterTest) finish() {
	f.t.Helper()
	f.env.Advance(time.Minute)
	if len(f.pending) != 0 || len(f.ready) != 0 || f.inFlight != 0 || len(f.mu.inbox) != 0 {
		f.t.Fatalf("left: %d tasks, %d ready, %d in flight, %d in the inbox", len(f.pending), len(f.ready), f.inFlight, len(f.mu.inbox))
	}
}

func TestUpdaterWritesOnlyTheNewestDescriptor(t *testing.T) {
	f := newUpdaterTest(t, 3)
	for conf := uint64(2); conf <= 6; conf++ {
		f.DescriptorChanged(f.changed(2, conf), true, 5)
	}
	f.finish()
	if e := f.entry(2); e.Descriptor.Epoch.ConfVersion != 6 || (e.Leader != shard.LeaderHint{Replica: 1, Node: 1, Term: 5}) {
		t.Fatalf("%+v", e)
	}
	if f.kv.Reads != 1 || f.kv.Writes != 1 {
		t.Fatalf("%d reads, %d writes of one shard's five changes", f.kv.Reads, f.kv.Writes)
	}
	// The next change needs no read, as the last value is known.
	f.DescriptorChanged(f.changed(2, 7), true, 5)
	f.finish()
	if f.kv.Reads != 1 || f.kv.Writes != 2 || f.entry(2).Descriptor.Epoch.ConfVersion != 7 {
		t.Fatalf("%d reads, %d writes; %+v", f.kv.Reads, f.kv.Writes, f.entry(2))
	}
	// An event without news costs nothing.
	f.DescriptorChanged(f.changed(2, 7), true, 5)
	f.finish()
	if f.kv.Reads != 1 || f.kv.Writes != 2 {
		t.Fatalf("%d reads, %d writes", f.kv.Reads, f.kv.Writes)
	}
}

func TestUpdaterWritesChangesDuringAnUpdate(t *testing.T) {
	f := newUpdaterTest(t, 3)
	f.DescriptorChanged(f.changed(2, 2), true, 5)
	f.env.Run(time.Hour, func() bool { return f.kv.Outstanding > 0 })
	f.DescriptorChanged(f.changed(2, 3), true, 5)
	f.finish()
	if e := f.entry(2); e.Descriptor.Epoch.ConfVersion != 3 {
		t.Fatalf("%+v", e)
	}
	// The same if the event arrives while the update is in flight.
	f.kv.Latency = 400 * time.Millisecond
	f.DescriptorChanged(f.changed(2, 4), true, 5)
	f.env.Advance(gatherDelay + 10*time.Millisecond)
	f.DescriptorChanged(f.changed(2, 5), true, 6)
	f.finish()
	if e := f.entry(2); e.Descriptor.Epoch.ConfVersion != 5 || e.Leader.Term != 6 {
		t.Fatalf("%+v", e)
	}
}

func TestOnlyLeadersUpdateTheDirectory(t *testing.T) {
	f := newUpdaterTest(t, 3)
	f.DescriptorChanged(f.changed(1, 9), false, 5)
	// Leadership that was lost before anything was written.
	f.DescriptorChanged(f.changed(2, 9), true, 5)
	f.DescriptorChanged(f.changed(2, 10), false, 6)
	// A descriptor without a replica on this node.
	d := f.changed(3, 9)
	d.Replicas = []shard.Replica{{ID: 2, Node: 2, Role: shard.Voter}}
	d.NextReplica = 3
	f.DescriptorChanged(d, true, 5)
	f.finish()
	if f.kv.Commands != 0 {
		t.Fatalf("%d commands", f.kv.Commands)
	}
	// Leadership that is lost while the update waits.
	for i := range f.ds {
		f.DescriptorChanged(f.changed(i, 2), true, 5)
	}
	f.kv.Fault = func(*shard.Command) (error, bool) { return shard.ErrUnavailable, false }
	f.env.Advance(time.Second)
	for i := range f.ds {
		f.DescriptorChanged(f.changed(i, 3), false, 6)
	}
	f.env.Advance(time.Minute)
	f.kv.Fault = nil
	commands := f.kv.Writes
	f.finish()
	if f.kv.Writes != commands {
		t.Fatalf("%d writes for shards that others lead", f.kv.Writes-commands)
	}
}

// A restart costs a few pages and no write if nothing has changed, and one write per shard if
// every term is new.
func TestUpdaterReadsTheWholeDirectoryAfterARestart(t *testing.T) {
	f := newUpdaterTest(t, 1000)
	f.kv.PageRows = 250
	for i := range f.ds {
		f.DescriptorChanged(f.ds[i], true, 0)
	}
	f.finish()
	if f.kv.Reads > 6 || f.kv.Writes != 0 {
		t.Fatalf("%d reads, %d writes", f.kv.Reads, f.kv.Writes)
	}
	for i := range f.ds {
		f.DescriptorChanged(f.ds[i], true, 7)
	}
	f.finish()
	if f.kv.Reads > 6 || f.kv.Writes != len(f.ds) || f.kv.OutstandingMax > updatesMax {
		t.Fatalf("%d reads, %d writes, %d at once", f.kv.Reads, f.kv.Writes, f.kv.OutstandingMax)
	}
	if e := f.entry(500); e.Leader.Term != 7 {
		t.Fatalf("%+v", e)
	}
}

// A node that gets some leaders every second must not read a large directory each time.
func TestUpdaterReadsFewRecordsOfALargeDirectoryAlone(t *testing.T) {
	f := newUpdaterTest(t, 2*readDirectoryMin*rowsPerRead)
	lead := func(first int) (reads int) {
		before := f.kv.Reads
		for i := range readDirectoryMin {
			f.DescriptorChanged(f.changed(first+i, 2), true, 5)
		}
		f.finish()
		return f.kv.Reads - before
	}
	if pages, records := lead(1), lead(100); pages >= readDirectoryMin || records != readDirectoryMin {
		t.Errorf("%d reads at first, then %d", pages, records)
	}
}

func TestUpdaterWaitsForTheMetaShard(t *testing.T) {
	f := newUpdaterTest(t, 1000)
	f.kv.Fault = func(*shard.Command) (error, bool) { return shard.ErrUnavailable, false }
	for i := range f.ds {
		f.DescriptorChanged(f.changed(i, 2), true, 5)
	}
	f.env.Advance(10 * time.Minute)
	if f.kv.Commands > 4000 || f.kv.OutstandingMax > updatesMax || len(f.pending) != len(f.ds) {
		t.Fatalf("%d commands, %d at once, %d tasks", f.kv.Commands, f.kv.OutstandingMax, len(f.pending))
	}
	// More events while it is unavailable take no more memory.
	for conf := uint64(3); conf < 6; conf++ {
		for i := range f.ds {
			f.DescriptorChanged(f.changed(i, conf), true, 5)
		}
		f.env.Advance(time.Second)
	}
	if len(f.pending) != len(f.ds) || len(f.ready)+f.inFlight > len(f.ds) {
		t.Fatalf("%d tasks, %d ready", len(f.pending), len(f.ready))
	}
	f.kv.Fault = nil
	f.env.Advance(15 * time.Second)
	for i := range f.ds {
		if e := f.entry(i); e.Descriptor.Epoch.ConfVersion != 5 {
			t.Fatalf("shard %d: %+v", f.ds[i].ID, e)
		}
	}
	f.finish()
}

func TestUpdaterLeavesAMalformedEntryAlone(t *testing.T) {
	f := newUpdaterTest(t, 40)
	foreign := router.DirectoryKey(f.ds[20].Span.Start)
	f.kv.Put(foreign, []byte{0xee})
	for i := range f.ds {
		f.DescriptorChanged(f.changed(i, 2), true, 5)
	}
	f.finish()
	for i := range f.ds {
		if i != 20 && f.entry(i).Descriptor.Epoch.ConfVersion != 2 {
			t.Fatalf("shard %d: %+v", f.ds[i].ID, f.entry(i))
		}
	}
	if string(f.kv.Get(foreign)) != "\xee" {
		t.Fatal("the malformed record was overwritten")
	}
}

func TestUpdaterAddsMissingEntries(t *testing.T) {
	f := newUpdaterTest(t, 40)
	for i := range f.ds {
		f.kv.Delete(router.DirectoryKey(f.ds[i].Span.Start))
		f.DescriptorChanged(f.changed(i, 2), true, 5)
	}
	f.finish()
	for i := range f.ds {
		if f.entry(i).Leader.Term != 5 {
			t.Fatalf("%+v", f.entry(i))
		}
	}
}

func TestUpdaterStopsWhenClosed(t *testing.T) {
	f := newUpdaterTest(t, 40)
	for i := range f.ds {
		f.DescriptorChanged(f.changed(i, 2), true, 5)
	}
	f.env.Advance(gatherDelay + time.Millisecond)
	f.Close()
	f.env.Advance(time.Minute)
	if f.kv.Writes != 0 {
		t.Fatalf("%d writes", f.kv.Writes)
	}
	f.DescriptorChanged(f.changed(1, 3), true, 5)
	if len(f.mu.inbox) != 0 {
		t.Fatal("an event is kept after Close")
	}
}

// While the driver up-replicates shards, the updaters of all nodes write. Finally the directory
// has the shards' own descriptors.
func TestDirectoryFollowsTheShards(t *testing.T) {
	w := newCluster(t, 3, 100)
	kv := metatest.NewKV(w.env, 4*time.Millisecond)
	c := catalog.New(kv, w.env, w.env.NewQueue("catalog"))
	var ds []shard.Descriptor
	for _, s := range w.shards {
		ds = append(ds, s.d)
	}
	for _, r := range catalog.BootstrapRecords(router.NodeRecord{ID: 1, Incarnation: 1}, ds) {
		kv.Put(r.Key, r.Value)
	}
	updaters := map[shard.NodeID]*DirectoryUpdater{}
	for n := range w.nodes { //order-free: one each
		updaters[n] = NewDirectoryUpdater(DirectoryUpdaterConfig{Node: n, Env: w.env, Directory: c})
	}
	for _, s := range w.shards {
		s.onChange = func(s *fakeShard) {
			for _, r := range s.d.Replicas {
				updaters[r.Node].DescriptorChanged(s.d, s.leader == r.Node, s.term)
			}
		}
		s.changed()
	}
	w.newDriver().Start(1)
	w.until(10*time.Second, "up-replicated", w.upReplicated)
	w.env.Advance(10 * time.Second)
	for _, s := range w.shards {
		e, err := router.DecodeDirectoryRecord(kv.Get(router.DirectoryKey(s.d.Span.Start)))
		if err != nil || e.Descriptor.Epoch != s.d.Epoch || e.Leader.Node != s.leader || e.Leader.Term != s.term {
			t.Fatalf("shard %d led by %d in term %d: %+v, %v", s.d.ID, s.leader, s.term, e, err)
		}
	}
}

// The directory refuses a shard that a recovery has given up, for good. Its leader stops asking, and does not
// pause the updates of its other shards.
func TestUpdaterDropsAShardThatWasGivenUp(t *testing.T) {
	f := newUpdaterTest(t, 3)
	recovered := f.changed(1, shard.RecoveryJump+2)
	recovered.Span.End = f.ds[2].Span.End
	f.kv.Put(router.DirectoryKey(recovered.Span.Start), router.AppendDirectoryRecord(nil, &router.DirectoryRecord{Descriptor: recovered}))
	given := f.changed(1, 2)
	given.ID = 77
	f.DescriptorChanged(given, true, 5)
	f.finish()
	if f.kv.Commands != 1 || f.entry(1).Descriptor.ID != recovered.ID {
		t.Errorf("%d commands; the record is %+v", f.kv.Commands, f.entry(1))
	}
}
