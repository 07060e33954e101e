package storage

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/journal"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// journalStore is a store whose replicas share a journal, and what it must hold.
type journalStore struct {
	*testing.T
	fs       *vfs.MemFS
	e        *Engine
	j        *Journal
	replicas []*modelReplica
}

type modelReplica struct {
	log     *Log
	state   *ReplicaState
	entries []*raftpb.Entry // by index
	term    uint64
	held    uint64
}

func (r *modelReplica) last() uint64 { return uint64(len(r.entries) - 1) }

func newJournalStore(t *testing.T, v clusterversion.Version, replicas int, budget int64) *journalStore {
	s := &journalStore{T: t, fs: vfs.NewCrashableMem()}
	s.e = open(t, Config{FS: s.fs, MemoryBytes: memoryBytesMin, InitialVersion: v})
	s.j = NewJournal(s.e, 2, budget)
	for i := range shard.ID(replicas) {
		r := &modelReplica{state: testState(5+i, shard.UserSpan()), entries: entries(1, 0, firstIndex, 0), term: 1, held: firstIndex}
		commit(t, s.e, func(b *Batch) { b.PutInitialReplica(1, r.state) })
		r.log = openLog(t, s.e, 5+i, 1)
		s.replicas = append(s.replicas, r)
	}
	return s
}

func (s *journalStore) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *journalStore) append(b *Batch, r *modelReplica, first, count uint64, size int) {
	added := entries(r.term, first, first+count-1, size)
	r.entries = append(r.entries[:first], added...)
	s.j.Append(b, r.log, added)
}

func (s *journalStore) apply(b *Batch, r *modelReplica, index, held uint64) {
	r.held = max(r.held, held)
	r.state.setProgress(journal.Progress{Applied: index, AppliedTerm: r.entries[index].GetTerm(),
		LastRevision: shard.Revision(2 * index), Versions: 3 * index, Bytes: 4 * index})
	s.j.BeginState(b, r.log, func() uint64 { return held })
	b.PutReplicaState(r.log.shard, r.state)
}

// round appends and applies an entry in each of replicas. The slowest follower lacks lag entries.
func (s *journalStore) round(replicas []*modelReplica, lag uint64) {
	commit(s, s.e, func(b *Batch) {
		for _, r := range replicas {
			s.append(b, r, r.last()+1, 1, 300)
		}
	})
	commit(s, s.e, func(b *Batch) {
		for _, r := range replicas {
			s.apply(b, r, r.last(), r.last()-min(lag, r.last()))
		}
	})
	s.retire()
}

func (s *journalStore) retire() {
	for s.j.RetirementIsDue() {
		s.must(s.j.Retire())
	}
}

func (s *journalStore) crashed() *vfs.MemFS {
	s.must(s.e.syncWAL())
	return s.fs.CrashClone(vfs.CrashCloneCfg{})
}

// check compares the running engine or a reopened one with the model.
func (s *journalStore) check(e *Engine) {
	s.Helper()
	view := e.NewSnapshot()
	defer view.Close()
	for _, r := range s.replicas {
		id, l := r.log.shard, r.log
		for _, read := range []func(shard.ID) (ReplicaState, bool, error){e.ReplicaState, view.State} {
			got, _, err := read(id)
			if err != nil || !slices.Equal(appendReplicaState(nil, &got), appendReplicaState(nil, r.state)) {
				s.Fatalf("state %+v, %v; want %+v", got, err, r.state)
			}
		}
		if e != s.e {
			l = openLog(s, e, id, 1)
		}
		got, err := l.Entries(l.anchor+1, l.last+1, math.MaxUint64)
		if err != nil || l.anchor > r.held || l.anchorTerm != r.entries[l.anchor].GetTerm() || !sameEntries(got, r.entries[l.anchor+1:]) {
			s.Fatalf("shard %d: log (%d, %d], %v; want the entries of (%d, %d]", id, l.anchor, l.last, err, r.held, r.last())
		}
	}
}

func (s *journalStore) checkOpened(cfg Config) {
	s.Helper()
	cfg.MemoryBytes = memoryBytesMin
	e := open(s, cfg)
	s.check(e)
	if n := len(journalKeys(s.T, e)); n > 0 {
		s.Fatalf("%d records of the journal are left", n)
	}
	closeEngine(s, e)
}

func journalKeys(t *testing.T, e *Engine) (keys [][]byte) {
	it, err := e.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	it.SetBounds(journalBounds())
	for ok := it.First(); ok; ok = it.Next() {
		keys = append(keys, slices.Clone(it.Key()))
	}
	return keys
}

// Random appends, conflicts, applies, truncations and retirements, with crashes in between.
func TestJournalAgreesWithAModel(t *testing.T) {
	for seed := range uint64(3) {
		s, random := newJournalStore(t, clusterversion.Oldest, 4, 3<<10<<seed), rand.New(rand.NewPCG(seed, 0))
		s.e.entryCache.budget = 3 << 10 << seed
		for step := range 500 {
			r, conflict := s.replicas[random.IntN(1+random.IntN(4))], false
			commit(t, s.e, func(b *Batch) {
				switch n, unapplied := random.IntN(100), r.last()-r.state.Applied; {
				case n < 50 || unapplied == 0:
					s.append(b, r, r.last()+1, 1+random.Uint64N(3), 20)
				case n < 52:
					r.term, conflict = r.term+1, true
					s.append(b, r, r.state.Applied+1, 1, 20)
				case n < 53:
					s.append(b, r, r.last()+1, 1, journalAppendBytesMax)
				case n < 56:
					s.must(r.log.Truncate(b, r.held))
				case n < 58:
					addTransactions(b, r.state, uint64(step), 1)
					fallthrough
				default:
					index := r.last() - random.Uint64N(min(unapplied, 2))
					s.apply(b, r, index, index-random.Uint64N(4))
				}
			})
			retires := s.j.RetirementIsDue()
			if retires {
				s.must(s.j.Retire())
			}
			s.check(s.e)
			if conflict || retires && random.IntN(3) == 0 {
				s.checkOpened(Config{FS: s.crashed()})
			}
		}
	}
}

func TestCrashAtEachStepOfARetirement(t *testing.T) {
	cputest.Long(t)
	for _, lag := range []uint64{0, 1, math.MaxUint64} {
		s := newJournalStore(t, clusterversion.Oldest, 2*retiredLogsPerStep+1, 1<<30)
		for range 3 {
			s.round(s.replicas, lag)
		}
		s.must(s.j.Retire())
		commit(t, s.e, func(b *Batch) {
			for i := 0; i < len(s.replicas); i += 2 { // the others leave the journal
				s.append(b, s.replicas[i], s.replicas[i].last()+1, 1, 10)
			}
		})
		for s.j.Bytes() > 0 {
			s.must(s.j.Retire())
			s.checkOpened(Config{FS: s.crashed()})
		}
	}
}

// The cache still has a run for indexes that a conflict has freed, and that the journal has filled again.
func TestEntriesOfTheJournalAreNotEvicted(t *testing.T) {
	s := newJournalStore(t, clusterversion.Oldest, 1, 1<<20)
	r := s.replicas[0]
	commit(t, s.e, func(b *Batch) { s.append(b, r, 11, 3, journalAppendBytesMax) })
	r.term++
	commit(t, s.e, func(b *Batch) { s.append(b, r, 11, 1, 10) })
	s.e.entryCache.budget = 0
	s.round(s.replicas, 5)
	s.check(s.e)
}

func TestJournalWaitsForItsClusterVersion(t *testing.T) {
	s := newJournalStore(t, clusterversion.V8, 1, 1<<20)
	s.round(s.replicas, 1)
	if len(journalKeys(t, s.e)) > 0 {
		t.Fatal("a store that an older binary opens has a journal")
	}
	raise(t, s.e, clusterversion.V9)
	s.round(s.replicas, 1)
	_, err := Open(Config{Dir: "store", FS: s.crashed(), NewestVersion: clusterversion.V8})
	if len(journalKeys(t, s.e)) == 0 || !errors.Is(err, ErrNewer) {
		t.Errorf("no journal, or an older binary gets %v", err)
	}
}

func newWrittenJournalStore(t *testing.T) *journalStore {
	s := newJournalStore(t, clusterversion.Oldest, 2, 1<<20)
	for range 3 {
		s.round(s.replicas, 2)
	}
	return s
}

func TestEveryKindOfOpenSeesTheJournal(t *testing.T) {
	s := newWrittenJournalStore(t)
	if _, err := s.e.OpenLog(5, 1); err == nil {
		t.Error("a log in the journal was opened a second time")
	}
	s.fs.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 30})
	s.e.RestoreBallast()
	dir, err := s.e.SetAside()
	s.must(err)
	s.checkOpened(Config{FS: s.fs, Dir: dir, SetAside: true})
	s.checkOpened(Config{FS: s.crashed(), AcceptLoss: true})

	full := &fullFS{MemFS: killed(s.fs)}
	full.full.Store(true)
	if full.check("") == nil {
		t.Fatal("the disk is not full")
	}
	s.checkOpened(Config{FS: full})

	first := s.crashed() // a second crash loses the replay
	open(t, Config{FS: first})
	s.checkOpened(Config{FS: first.CrashClone(vfs.CrashCloneCfg{})})
}

func TestDamagedJournalIsRefused(t *testing.T) {
	item := func(add func(*journal.Record)) func(*Batch) {
		return func(b *Batch) {
			var r journal.Record
			add(&r)
			b.set(journalKey(3, 0), r)
		}
	}
	entry := func(index, term uint64) func(*Batch) {
		e := NewEntry(raftpb.EntryNormal, term, 0, nil)
		return item(func(r *journal.Record) { putEntry(r.AddEntry(5, index, entryLen(e)), e) })
	}
	for name, damage := range map[string]func(*Batch){
		"a missing record":        func(b *Batch) { b.delete(journalKey(2, 3)) },
		"a cut record":            func(b *Batch) { b.set(journalKey(2, 3), []byte{1, 1}) },
		"a short key":             func(b *Batch) { b.set([]byte{localPrefix, journalRecords, 1, sentinel}, nil) },
		"a missing state":         func(b *Batch) { b.delete(recordKey(5, stateRecord)) },
		"a gap":                   entry(15, 1),
		"a falling term":          entry(14, 0),
		"a malformed entry":       item(func(r *journal.Record) { r.AddEntry(5, 14, 0) }),
		"progress beyond the log": item(func(r *journal.Record) { r.AddProgress(5, journal.Progress{Applied: 14}) }),
		"an unapplied anchor":     item(func(r *journal.Record) { r.AddAnchor(5, 14, 1) }),
	} {
		s := newWrittenJournalStore(t)
		commit(t, s.e, damage)
		fs := s.crashed()
		for _, accept := range []bool{false, true} {
			if _, err := Open(Config{Dir: "store", FS: fs, AcceptLoss: accept}); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// Without the journal each entry costs two records here.
func TestRecordsAndMemoryOfTheJournal(t *testing.T) {
	cputest.Long(t)
	const budget, perRound, rounds = 768 << 10, 20, 800
	for _, c := range []struct {
		name       string
		replicas   int
		lag        uint64
		recordsMax float64
		backsOff   bool
	}{
		{"twenty entries of a log in a generation", 32, 2, 0.15, false},
		{"two", 320, 1, 0.5, false},
		{"hardly one", 2000, 1, 2.05, true},
		{"a follower is down", 32, math.MaxUint64, 2.05, true},
	} {
		s, random := newJournalStore(t, clusterversion.Oldest, c.replicas, budget), rand.New(rand.NewPCG(1, 0))
		before := s.e.records.Load()
		for range rounds {
			for i := range perRound {
				k := i + random.IntN(c.replicas-i)
				s.replicas[i], s.replicas[k] = s.replicas[k], s.replicas[i]
			}
			s.round(s.replicas[:perRound], c.lag)
		}
		records, memory := float64(s.e.records.Load()-before)/(rounds*perRound), int64(0)
		for _, r := range s.replicas {
			memory += memoryOf(r.log.recent.entries)
		}
		t.Logf("%s: %.2f records for an entry, %d bytes, backoff %d", c.name, records, memory, s.j.backoff)
		if records > c.recordsMax || memory > s.e.entryCache.budget || (s.j.backoff > 0) != c.backsOff {
			t.Errorf("want %+v", c)
		}
		s.j.Drain()
		s.retire()
		if len(journalKeys(t, s.e))+len(s.e.progress.byShard) > 0 {
			t.Errorf("%s: the journal is not empty", c.name)
		}
		s.check(s.e)
	}
}

func TestJournalKeepsToItsBudgetWithoutRetirements(t *testing.T) {
	s := newJournalStore(t, clusterversion.Oldest, 1, 4<<10)
	for i := range uint64(100) {
		commit(t, s.e, func(b *Batch) { s.append(b, s.replicas[0], 11+i, 1, 100) })
	}
	if s.j.Bytes() > 5<<10 {
		t.Errorf("%d bytes", s.j.Bytes())
	}
	s.checkOpened(Config{FS: s.crashed()})
}

func TestSnapshotHasTheProgressOfItsData(t *testing.T) {
	s := newWrittenJournalStore(t)
	r, key := s.replicas[0], []byte("\x01applied")
	write := func() {
		commit(t, s.e, func(b *Batch) { s.append(b, r, r.last()+1, 1, 10) })
		commit(t, s.e, func(b *Batch) {
			b.PutUnversioned(key, fmt.Append(nil, r.last()))
			s.apply(b, r, r.last(), r.last())
		})
	}
	write()
	end := r.last() + 2000
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for r.last() < end {
			write()
		}
	})
	for applied := uint64(0); applied < end; {
		view := NewReplicaSnapshot(s.e, 5)
		state, _, err := view.State(5)
		data, _, dataErr := readRecord(view.pebble, appendDataKey(nil, key), func(b []byte) ([]byte, error) {
			return decodeUnversioned(slices.Clone(b))
		})
		s.must(errors.Join(err, dataErr, view.Close()))
		if applied = state.Applied; string(data) != fmt.Sprint(applied) {
			t.Fatalf("the data of index %s with the state of %d", data, applied)
		}
	}
}

func TestFormatOfJournalKeys(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_journal_key", *update)
	s.Bytes("record 300 of lane 2", journalKey(2, 300))
	s.Check()
}
