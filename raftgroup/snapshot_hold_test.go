package raftgroup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	steadyLogBytes   = 4 << 10 // LogBytesMax, so any snapshot holds 256 KiB
	steadyShardBytes = 2 << 20
	steadyRate       = 512 << 10 // of snapshots
	steadyPutBytes   = 32 << 10
)

// steadyWrites is a cluster whose node far returns, and needs a snapshot that takes four seconds.
type steadyWrites struct {
	*cluster
	far        *testNode
	group      *Group // the leader's
	puts       int
	largestLog int64
}

func newSteadyWrites(t *testing.T) *steadyWrites {
	w := &steadyWrites{cluster: newCluster(t, 47, 3)}
	w.config = func(cfg *Config) {
		cfg.LogBytesMax, cfg.ShardBytes = steadyLogBytes, func(shard.ID) int64 { return steadyShardBytes }
	}
	leader, _, far := w.startShard()
	w.far, w.group, w.snapshotRate = far, leader.group(5), steadyRate
	far.crash()
	w.runFor(5 * time.Second)
	for range steadyShardBytes / steadyPutBytes {
		w.write()
	}
	far.start()
	return w
}

func (w *steadyWrites) write() {
	w.puts++
	w.put(5, fmt.Sprintf("k%d=%s", w.puts%(steadyShardBytes/steadyPutBytes), strings.Repeat("v", steadyPutBytes)))
}

// writeFor writes so many bytes per second. The machine keeps old versions, so snapshots grow.
func (w *steadyWrites) writeFor(d time.Duration, rate int) {
	for end := w.env.Now() + d; w.env.Now() < end; {
		next := w.env.Now() + steadyPutBytes*time.Second/time.Duration(rate)
		w.write()
		w.largestLog = max(w.largestLog, w.group.log.Bytes())
		w.runFor(next - w.env.Now())
	}
}

func (w *steadyWrites) mustHaveCaughtUp() {
	w.t.Helper()
	lag := w.group.applied.Index - w.far.group(5).applied.Index
	if w.snapshotsSent != 1 || lag > 8 || w.group.log.Bytes() > 4*steadyPutBytes {
		w.t.Errorf("after %d snapshots the receiver lacks %d entries, and the log has %d bytes", w.snapshotsSent, lag,
			w.group.log.Bytes())
	}
}

func TestOneSnapshotSufficesBesideSteadyWrites(t *testing.T) {
	for _, rate := range []int{steadyRate / 2, steadyRate} {
		w := newSteadyWrites(t)
		w.writeFor(10*time.Second, rate)
		w.mustHaveCaughtUp()
	}
}

// A replica answers nothing while it ingests a snapshot, but its node does.
func TestSilentReceiverKeepsTheLog(t *testing.T) {
	w := newSteadyWrites(t)
	held := w.beingSent(5)
	w.until("it has landed", func() bool { return held.deliveredAt > 0 })
	w.filter = func(_, to shard.NodeID, e *envelope) bool { return to != w.far.id || !e.isRaft() }
	w.writeFor(4*time.Second, steadyRate/2)
	w.filter = nil
	w.writeFor(3*time.Second, steadyRate/8)
	w.mustHaveCaughtUp()
}

// The receiver stays behind for longer than one that makes no progress may.
func TestSlowReceiverKeepsTheLogWhileItAdvances(t *testing.T) {
	w := newSteadyWrites(t)
	held := w.beingSent(5)
	w.until("it has landed", func() bool { return held.deliveredAt > 0 })
	for range 3 {
		w.filter = func(_, to shard.NodeID, e *envelope) bool { return to != w.far.id || e.msg.GetType() != raftpb.MsgApp }
		w.writeFor(3*time.Second, steadyRate)
		w.runFor(catchUpHoldsTicks * 100 * time.Millisecond / 2)
		match := w.group.raft.progress(held.replica).Match
		w.filter = func(_, to shard.NodeID, e *envelope) bool { // one message is not enough
			return to != w.far.id || len(e.msg.GetEntries()) == 0 || e.msg.GetIndex() <= match
		}
		w.until("it advances", func() bool { return w.group.raft.progress(held.replica).Match > match })
	}
	w.filter = nil
	w.writeFor(3*time.Second, steadyRate/8)
	w.mustHaveCaughtUp()
}

func TestLogForASnapshotIsBounded(t *testing.T) {
	const usual = snapshotHoldsTimes * steadyLogBytes
	t.Run("by the bytes that were sent", func(t *testing.T) {
		w := newSteadyWrites(t)
		held := w.beingSent(5)
		w.writeFor(2*time.Second, 4*steadyRate)
		if bound := usual + 2*int64(held.bytesSent.Load()) + 2*steadyPutBytes; w.largestLog > bound {
			t.Errorf("the log had %d bytes, and the bound is %d", w.largestLog, bound)
		}
	})
	t.Run("by the disk", func(t *testing.T) {
		const room = 768 << 10
		w := newSteadyWrites(t)
		w.group.host.SetLogRoom(room)
		w.writeFor(4*time.Second, steadyRate)
		if w.largestLog < room-2*steadyPutBytes || w.largestLog > room+2*steadyPutBytes {
			t.Errorf("the log had %d bytes", w.largestLog)
		}
	})
}
