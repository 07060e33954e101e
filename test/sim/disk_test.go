package sim

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// An injected failure starts where it was injected. From then on every write of a table fails, until
// a crash. Nothing that Pebble does with its log in the background ever fails.
func TestDiskFails(t *testing.T) {
	for _, fault := range []*diskFault{{sync: true}, {tables: true}, {tables: true, sync: true}} {
		fault.err = syscall.ENOSPC
		t.Run(fault.String(), func(t *testing.T) {
			d := NewDisk()
			file := func(name string) vfs.File {
				f, err := d.FS().Create(name, vfs.WriteCategoryUnspecified)
				if err != nil {
					t.Fatal(err)
				}
				return f
			}
			write := func(f vfs.File) error { _, err := f.Write([]byte("x")); return err }
			expect := func(what string, err error, fails bool) {
				t.Helper()
				if fails && !errors.Is(err, fault.err) || !fails && err != nil {
					t.Errorf("%s: %v", what, err)
				}
			}
			log, table := file("1.log"), file("2.sst")
			d.fs.fault.Store(fault)
			expect("a sync of the log in another step", log.Sync(), false)
			expect("the first write of a table", write(table), fault.tables && !fault.sync)
			expect("the first sync of a table", table.Sync(), fault.tables)

			fault.syncing.Store(true)
			expect("a write of the log", write(log), false)
			expect("a sync of the log", log.Sync(), true)
			fault.syncing.Store(false)
			expect("a later write of a table", write(table), true)
			expect("a later sync of a table", table.Sync(), true)
			expect("the log in a later step", errors.Join(write(log), log.Sync()), false)

			d.DropUnsynced()
			expect("a write after a crash", write(file("3.sst")), false)
		})
	}
}

// runWithFaults runs seeds with some faults until enough returns true.
func runWithFaults(t *testing.T, enough func(all *Report) bool, kinds ...Fault) {
	t.Helper()
	faults := FaultsOf(kinds...)
	var all Report
	for seed := uint64(300); seed < 320; seed++ {
		r, err := Run(Config{Seed: seed, PinRandom: func(s uint64) { cryptotest.SetGlobalRandom(t, s) }, Faults: &faults, Nodes: 4, Duration: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		for k, n := range r.Injected {
			all.Injected[k] += n
		}
		all.DiskFailures += r.DiskFailures
		all.CorruptionsFound += r.CorruptionsFound
		if enough(&all) {
			return
		}
	}
	t.Fatalf("too little happened: %v, %d disks failed, %d were found out", &all.Injected, all.DiskFailures, all.CorruptionsFound)
}

// A failed write or sync ends the node. It restarts with what was durable.
func TestFailedDisksEndNodes(t *testing.T) {
	longWithoutRace(t)
	runWithFaults(t, func(all *Report) bool { return all.DiskFailures >= 10 }, FailDisk)
}

// A flipped bit is detected when it is read, and never served.
func TestFlippedBitsAreDetected(t *testing.T) {
	longWithoutRace(t)
	runWithFaults(t, func(all *Report) bool { return all.CorruptionsFound >= 3 }, CorruptDisk, PauseNode)
}

// A node that has lost its disk joins under a new ID, and its replicas are rebuilt.
func TestWipedNodesAreReplaced(t *testing.T) {
	longWithoutRace(t)
	runWithFaults(t, func(all *Report) bool { return all.Injected[LoseDisk] >= 4 && all.Injected[LeaveNodeDown] >= 1 }, LoseDisk, LeaveNodeDown)
}

// A process on an earlier image of a disk reaches nobody, and stays refused.
func TestRolledBackDisksAreRefused(t *testing.T) {
	longWithoutRace(t)
	runWithFaults(t, func(all *Report) bool { return all.Injected[RollBackDisk] >= 3 }, RollBackDisk, CrashNode)
}

// A directory that stays out of date fails the run, even if everything else has converged.
func TestDirectoryThatLagsIsNoticed(t *testing.T) {
	cputest.Long(t)
	none := Faults(0)
	_, err := Run(Config{Seed: 5, PinRandom: func(s uint64) { cryptotest.SetGlobalRandom(t, s) }, Faults: &none, Bootstrap: new(bool), Nodes: 3, Duration: 2 * time.Second,
		Ignore: func(error) bool { return true },
		Scenario: func(s *Scenario) {
			s.After(1900*time.Millisecond, func() {
				for _, n := range s.run.cluster.nodes {
					tamper(t, n)
				}
			})
		}})
	if err == nil || !strings.Contains(err.Error(), "directory") {
		t.Fatalf("%v", err)
	}
}

// tamper changes the first record of a node's directory.
func tamper(t *testing.T, n *Node) {
	v := n.engine.NewView()
	rows, _, err := v.Scan(storage.ScanOptions{Span: router.DirectorySpan(), At: shard.MaxRevision, RowsMax: 1})
	if err = errors.Join(err, v.Close()); err != nil || len(rows) == 0 {
		t.Fatal(err, len(rows))
	}
	e, err := router.DecodeDirectoryRecord(rows[0].Value)
	if err != nil {
		t.Fatal(err)
	}
	e.Descriptor.NextReplica += 5
	b := n.engine.NewBatch()
	b.PutUnversioned(rows[0].Key, router.AppendDirectoryRecord(nil, &e))
	if err := n.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
}
