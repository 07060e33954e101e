package raftgroup

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// tightDisk is a cluster whose node far needs a large snapshot, which takes needed bytes of its disk.
type tightDisk struct {
	*cluster
	far                     *testNode
	free, needed, announced uint64
}

type tightFS struct {
	vfs.FS
	d *tightDisk
}

func (fs tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: fs.d.free}, nil
}

func newTightDisk(t *testing.T, version clusterversion.Version, announced uint64) *tightDisk {
	d := &tightDisk{cluster: newCluster(t, 135, 3), free: 100 << 20, needed: 200 << 20, announced: announced}
	d.version = version
	d.config = func(cfg *Config) {
		cfg.LogBytesMax, cfg.SnapshotBytes = 8<<10, func(shard.ID) uint64 { return d.announced }
	}
	d.startAndPut()
	d.far = d.node(d.waitLeader(5).id%3 + 1)
	d.leaveBehind(5, d.far, 10<<10)
	d.far.stop()
	d.far.wrap = func(fs vfs.FS) vfs.FS {
		return tightFS{d: d, FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if d.needed > d.free && strings.Contains(op.Path, "incoming") && op.Kind == errorfs.OpFileWrite {
				return syscall.ENOSPC
			}
			return nil
		}))}
	}
	d.far.start()
	d.heal()
	return d
}

func (d *tightDisk) expect(after time.Duration, discarded, installed uint64) {
	d.t.Helper()
	d.runFor(after)
	if s := d.far.host.Stats(); s.SnapshotsDiscarded != discarded || s.SnapshotsInstalled != installed {
		d.t.Fatalf("%d snapshots were discarded, and %d installed", s.SnapshotsDiscarded, s.SnapshotsInstalled)
	}
}

func TestSnapshotThatCannotFitIsNotStreamed(t *testing.T) {
	for name, remedy := range map[string]func(*tightDisk){
		"more space":      func(d *tightDisk) { d.free = 210 << 20 },
		"a smaller shard": func(d *tightDisk) { d.needed, d.announced = 90<<20, 90<<20 },
	} {
		t.Run(name, func(t *testing.T) {
			d := newTightDisk(t, clusterversion.Newest, 200<<20)
			d.expect(30*time.Second, 0, 0)
			d.far.mustBeIdle("while it refuses")
			remedy(d)
			d.expect(2*time.Second, 0, 1)
		})
	}
}

// Below cluster version 15 no size is announced.
func TestSnapshotThatDidNotFitIsTriedLessOften(t *testing.T) {
	d := newTightDisk(t, clusterversion.V14, 200<<20)
	d.expect(90*time.Second, 4, 0) // after 0, 10, 30 and 70 s
	d.free = 210 << 20
	d.expect(2*time.Second, 4, 1)
}

func TestSplitEndsThePauseAfterSnapshotsThatDidNotFit(t *testing.T) {
	for _, announced := range []uint64{0, 80 << 20} { // not measured yet, and underestimated
		d := newTightDisk(t, clusterversion.Newest, announced)
		d.expect(90*time.Second, 4, 0)
		d.needed, d.announced = 50<<20, 50<<20
		d.expect(2*time.Second, 4, 1)
	}
}

func TestFormatOfSnapshotWithSize(t *testing.T) {
	s := goldentest.NewSamples(t, "v15_snapshot_header", *update)
	m := plainMessage{Type: raftpb.MsgSnap, RejectHint: 200 << 20, Snapshot: &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(11)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}}}}.pb()
	if e, _, err := nextMessage(s.Bytes("header", goldenMessage("", m, 0))); err != nil || e.msg.GetRejectHint() != 200<<20 {
		t.Errorf("decoded %+v, %v", e, err)
	}
	s.Check()
}
