package node

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// disks keeps full disks from stopping the cluster. Every node tells all others the pressure of its
// disk, in percent: 0 up to the setting placement.low_space, 100 when the disk is full. A store that is small
// beside the free space has none (placement.Limits.StorePressure), and neither has a node that says nothing.
// From the pressures each node derives what its leaders do:
//
//   - A shard with a replica on a full disk goes on without it, or takes only small updates (replica.DiskGuard,
//     disk_levels.go). Otherwise all its replicas would fill up, and nobody could delete anything any more.
//   - The retention gets shorter as the highest pressure rises, down to retentionFullMax. It is the
//     same for all shards, so that a scan over several shards has one limit.
//   - The hold for a backup that is behind shrinks in the same way, down to nothing.
//   - So does the history that etcd.compaction keeps, and a client's Compact ends the retention early.
//
// A node that is low on space itself also leaves less garbage in its replicas.
//
// A leader learns of a full disk after diskIntervalNear and the way of a message, and after
// diskInterval if the message was lost or this node has just started. The reserve of package
// placement covers what is written in the meantime, and the ballast of package storage what the
// reserve does not. The pressure of a silent node is forgotten: it receives no writes.
//
// A disk that hangs blocks whoever asks it or Pebble for figures. So the disk is read on a queue of its own, and
// reports repeat the last figures while it hangs.
//
// The node's queue owns the fields, except the atomic ones.
type disks struct {
	full incident.Condition // for the log

	node   *Node
	limits placement.Limits // LowSpace and FullSpace are settings
	// retention and backupHold are the settings. Those that apply may be shorter.
	retention, backupHold time.Duration
	compaction            autocompact.Rules // Policy and QuotaBytes are settings

	own         atomic.Int32                       // this node's pressure
	fullSpace   atomic.Int64                       // that of limits
	fullAt      time.Duration                      // when this node's disk was last full; 0: never
	exhaustedAt time.Duration                      // likewise, with less than half of its reserve
	state       int32                              // what this node says: its pressure, or diskFullWithRoom
	spared      atomic.Bool                        // a shard goes on without this node
	levels      map[shard.NodeID]replica.DiskLevel // that the store has
	pressedAt   time.Duration                      // when this node last had a pressure, or was started
	sentAt      time.Duration                      // when state was last sent
	peers       map[shard.NodeID]peerDisk

	lastFigures    atomic.Pointer[diskFigures]
	snapshotLimits atomic.Pointer[map[uint64]uint64] // of the last ReportQuery that had any
}

// diskFigures is what reports and metrics say of the store and its disk.
type diskFigures struct {
	storage.Stats
	capacity, available uint64
	usable              uint64 // the store and what it may still take
	copies              int    // that were set aside
	copyBytes           uint64
	unprotectedFiles    []string
}

type peerDisk struct {
	state      int32
	receivedAt time.Duration
}

const (
	diskFull = 100 // the pressure of a full disk
	// diskFullWithRoom is sent in place of diskFull while half of the reserve is left.
	diskFullWithRoom = 101
	// diskInterval is the time between two messages about a disk, and between two looks at it.
	// Below diskNearBytes of free space the looks are diskIntervalNear apart.
	diskInterval     = time.Second
	diskIntervalNear = 100 * time.Millisecond
	diskNearBytes    = 8 << 30
	// diskFreeAfter is how long a disk must have had free space before it does not count as full any
	// more. Flushes and compactions take space and give it back.
	diskFreeAfter = 5 * time.Second
	// diskSilence is the time after which the last message of a node counts no more.
	diskSilence = 10 * diskInterval
	// stallHandOverTimeout bounds one attempt to transfer the leaders away from a disk that hangs.
	stallHandOverTimeout = 2 * time.Second
	// retentionFullMax bounds the retention while a disk is full.
	retentionFullMax = time.Minute
)

func newDisks(n *Node) disks {
	return disks{node: n, pressedAt: n.started, peers: make(map[shard.NodeID]peerDisk)}
}

// SetRetention sets the retention that applies while all disks have free space.
func (d *disks) SetRetention(retention time.Duration) {
	d.retention = retention
	d.apply()
}

// SetBackupHold sets the hold that applies while all disks have free space.
func (d *disks) SetBackupHold(hold time.Duration) {
	d.backupHold = hold
	d.apply()
}

// SetCompaction sets etcd.compaction, which the catalog has checked.
func (d *disks) SetCompaction(policy string) {
	d.compaction.Policy, _ = autocompact.Parse(policy) // "" is the default
	d.apply()
}

// SetHistorySize sets etcd.history_size.
func (d *disks) SetHistorySize(bytes int64) {
	d.compaction.QuotaBytes = bytes
	d.apply()
}

// SetLowSpace and SetFullSpace set percentages of placement.Limits.
func (d *disks) SetLowSpace(percent int64) { d.limits.LowSpace = int(percent) }
func (d *disks) SetFullSpace(percent int64) {
	d.limits.FullSpace = int(percent)
	d.fullSpace.Store(percent)
}

// CanSpareDisk reports whether temporary files may take that many more bytes of the store's disk. They must leave twice the free
// space at which it counts as full. It asks the file system, and is safe for concurrent use.
func (n *Node) CanSpareDisk(bytes uint64) bool {
	capacity, available := n.cfg.Engine.DiskSpace()
	return canSpare(capacity, available, bytes, int(n.disks.fullSpace.Load()))
}

func canSpare(capacity, available, bytes uint64, fullSpace int) bool {
	return placement.Limits{FullSpace: fullSpace}.DiskPressure(capacity, (available-min(bytes, available))/2) < 1
}

// figures returns current figures, or the last ones while the disk is known to hang. It is safe for concurrent use.
func (d *disks) figures() *diskFigures {
	e := d.node.cfg.Engine
	if e.DiskStall() > 0 {
		return cmp.Or(d.lastFigures.Load(), new(diskFigures))
	}
	f := &diskFigures{Stats: e.Stats()}
	f.capacity, f.available = e.DiskSpace()
	f.usable = uint64(f.DiskBytes) + placement.DiskRoom(f.capacity, f.available, int(d.fullSpace.Load()))
	if f.capacity == 0 {
		f.usable = etcdmember.UnlimitedBytes
	}
	f.copies, f.copyBytes = e.SetAsideCopies()
	if e.KeyFingerprint() != "" {
		f.unprotectedFiles = d.node.cfg.UnprotectedFiles()
	}
	d.lastFigures.Store(f)
	return f
}

// check looks at this node's disk, fits the engine to its load, and repeats that.
func (d *disks) check() {
	n, limits := d.node, d.limits
	n.diskQueue.Submit(func() {
		n.cfg.Engine.RestoreBallast()
		capacity, available := n.cfg.Engine.DiskSpace()
		pressure := readPressure(n.cfg.Engine, limits, capacity, available)
		n.queue.Submit(func() { d.checked(pressure, capacity, available) })
		storage.AdjustFootprint(n.cfg.Engine, n.cfg.Env.Now())
	})
}

// checked acts on what check has found.
func (d *disks) checked(pressure int32, capacity, available uint64) {
	n := d.node
	now, before := n.cfg.Env.Now(), d.own.Load()
	if pressure == diskFull {
		d.fullAt = now
	} else if d.fullAt > 0 && now-d.fullAt < diskFreeAfter {
		pressure = diskFull
	}
	d.own.Store(pressure)
	said := d.state
	d.state = d.stateOf(pressure, capacity, available, now)
	d.node.store.SetDiskPressure(int(pressure))
	n.host.SetLogBudget(logBudget(pressure, capacity))
	n.host.SetLogRoom(logRoom(capacity, available, d.limits.FullSpace))
	if (pressure == diskFull) != (before == diskFull) {
		d.logFull(capacity, available)
	}
	if d.isNews(d.state, said, now) {
		d.sentAt = now
		d.send(d.state)
	}
	d.apply()
	interval := diskInterval
	if capacity > 0 && available < diskNearBytes {
		interval = diskIntervalNear
	}
	n.periodically(interval, d.check)
}

// stateOf returns what this node says of its disk.
func (d *disks) stateOf(pressure int32, capacity, available uint64, now time.Duration) int32 {
	if d.limits.DiskPressure(capacity, 2*available) >= 1 {
		d.exhaustedAt = now
	}
	exhausted := d.exhaustedAt > 0 && now-d.exhaustedAt < diskFreeAfter
	if pressure == diskFull && !exhausted {
		return diskFullWithRoom
	}
	return pressure
}

// readPressure returns the pressure of an engine's disk, in percent.
func readPressure(e *storage.Engine, limits placement.Limits, capacity, available uint64) int32 {
	pressure := limits.DiskPressure(capacity, available)
	if pressure > 0 && pressure < 1 { // Stats takes Pebble's lock
		pressure = limits.StorePressure(capacity, available, uint64(e.Stats().TableBytes))
	}
	return int32(diskFull * max(pressure, 0))
}

// leaveLeadersIfStalled transfers this node's leaders while its disk hangs, and repeats that. They can apply no
// write, and nobody would take their place: the node still answers. A transfer needs nothing of the old leader's
// disk. Meanwhile the node's reports say that it takes no leaders. The same holds while shards spare its full disk.
// It runs on the queue of hand-overs.
func (n *Node) leaveLeadersIfStalled() {
	again := func(int) { n.afterOn(n.handOverQueue, env.UntilNext(n.cfg.Env, diskInterval), n.leaveLeadersIfStalled) }
	if n.stopping.Load() || (n.cfg.Engine.DiskStall() == 0 && !n.disks.spared.Load()) {
		again(0)
		return
	}
	n.handOverLeaders(stallHandOverTimeout, again)
}

// isNews reports whether other nodes are to be told of this node's pressure now. A change is sent at once, and a
// pressure is repeated. That there is none any more is repeated until all have forgotten the last one, also after a
// start: the disk may have been full before.
func (d *disks) isNews(pressure, before int32, now time.Duration) bool {
	if pressure > 0 {
		d.pressedAt = now
	}
	pressed := now-d.pressedAt < diskSilence
	return pressure != before || pressed && now-d.sentAt >= diskInterval
}

func diskDatagram(pressure int32) []byte {
	return codec.AppendUvarints([]byte{datagramDisk}, uint64(pressure))
}

func (d *disks) send(pressure int32) {
	datagram := diskDatagram(pressure)
	for _, id := range sortedNodes(d.node.addresses.All()) {
		if id != d.node.cfg.Identity.Node {
			d.node.host.SendDatagram(id, datagram)
		}
	}
}

func (d *disks) logFull(capacity, available uint64) {
	free := slog.String("free", placement.FreeSpaceText(capacity, available))
	if d.own.Load() == diskFull {
		d.node.log.Warn("the disk is full; shards that need this node are rejecting new keys until space is freed",
			free, "free_bytes", available, d.full.Begin(d.node.clock(), 0))
		return
	}
	d.node.log.Info("the disk has free space again; accepting writes", free, d.full.End(d.node.cfg.Env.Now()))
}

// receive handles a datagram of another node: its kind and a uvarint with its state. It ignores a
// malformed one.
func (d *disks) receive(source shard.NodeID, datagram []byte) {
	r := codec.NewReader(datagram[1:])
	state := r.Uvarint()
	if r.Done() != nil || state > diskFullWithRoom {
		return
	}
	d.node.queue.Submit(func() {
		before := d.peers[source].state
		d.peers[source] = peerDisk{int32(state), d.node.cfg.Env.Now()}
		if int32(state) != before {
			d.apply()
		}
	})
}

// apply derives from all pressures what this node's leaders do.
func (d *disks) apply() {
	now, highest := d.node.cfg.Env.Now(), int(d.own.Load())
	for _, peer := range sortedNodes(d.peers) {
		p := d.peers[peer]
		if now-p.receivedAt > diskSilence {
			delete(d.peers, peer)
			continue
		}
		highest = max(highest, min(int(p.state), diskFull))
	}
	var levels map[shard.NodeID]replica.DiskLevel
	if highest == diskFull {
		levels = d.currentLevels()
	}
	d.setLevels(levels)
	d.compaction.Pressure, d.compaction.CompactEndsRetention = highest, highest > 0
	d.node.store.SetCompaction(d.compaction)
	d.node.store.SetBackupHold(holdUnder(d.backupHold, highest))
	d.node.store.SetRetention(retentionUnder(d.retention, highest))
}

// holdUnder returns the backup's hold that applies under a pressure, for the one that is set.
func holdUnder(set time.Duration, pressure int) time.Duration {
	return set * time.Duration(diskFull-pressure) / diskFull
}

// retentionUnder returns the retention that applies under a pressure, for the one that is set. It
// is never raised, and never lowered below retentionFullMax.
func retentionUnder(set time.Duration, pressure int) time.Duration {
	return min(set, max(set*time.Duration(diskFull-pressure)/diskFull, retentionFullMax))
}
