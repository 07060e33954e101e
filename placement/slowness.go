package placement

import (
	"cmp"
	"slices"
	"time"
)

// A node may answer, and yet be too slow to lead: its process is stopped for most of each second,
// its machine swaps, its network loses packets or is too thin, its disk is failing. No election replaces
// its leaders, because it always returns in time. So nodes measure one another, and leaders
// leave a node that the others find slow.
//
// One measurement proves little: a slow node finds all others slow, and a bad link makes two nodes
// find each other slow. So a node is slow if more than half of the other live nodes find it slow. It
// has no say itself. For a link that is too thin, half of them are enough (linkprobe.Backlog).
//
// A fault of the whole network, or an overload of all nodes, delays the answers of all. So only those late answers
// count that a node has beyond usualFactor times those of the median peer.
//
// A slow node gets no leaders until it has been well for wellTime. If all nodes that could lead are
// slow, leaders stay.
//
// Placement runs on the leader of the meta shard, which may be the slow node itself. It decides from
// what the others report, and its own leadership is the first that it gives away. If it could not
// even do that it would be silent for longer than an election takes.

const (
	// ProbeInterval is the time between two probes of a node.
	ProbeInterval = 500 * time.Millisecond
	// SlowDelay is how much longer than the fastest recent answer a slow one takes. The distance
	// between nodes does not count that way.
	SlowDelay = 250 * time.Millisecond
	// distanceMax is the longest delay that a distance explains. A longer one is slow even if all answers take as long.
	distanceMax = 500 * time.Millisecond
	// SlowSync is how long a sync of a slow disk takes at least. It also takes slowSyncFactor times as long
	// as one of the node that judges: a load that saturates all disks makes no node slow.
	SlowSync       = 50 * time.Millisecond
	slowSyncFactor = 4

	delaysJudged = 40 // the last answers
	slowBegin    = 10 // slow ones among them that make a node slow
	slowEnd      = 1  // slow ones among them that a node has which is well
	usualFactor  = 2
	wellTime     = time.Minute
)

// Answer is what a probe has found out.
type Answer struct {
	Delay time.Duration // since the probe was sent
	// The mean time of the last syncs of the node that answers, and of the one that asks; 0: there were none.
	Sync, OwnSync time.Duration
	// UsuallyLate is the median of Delays.Late over the peers of the node that asks; 0 if it has only one.
	UsuallyLate int
}

// Delays are those of one node's last answers to another, which measures them. The zero value is
// that of a node that has not answered yet.
type Delays struct {
	last      [delaysJudged]Answer
	count     int // of all answers
	late      int // among the last
	slow      bool
	slowSince time.Duration
	wellSince time.Duration // only while it is slow
}

// Add adds an answer that arrived at now. A node that does not answer is silent, which
// is not judged here.
func (d *Delays) Add(a Answer, now time.Duration) {
	d.last[d.count%delaysJudged] = a
	d.count++
	judged := d.last[:min(d.count, delaysJudged)]
	fastest := slices.MinFunc(judged, func(a, b Answer) int { return cmp.Compare(a.Delay, b.Delay) })
	late, slowSyncs := 0, 0
	for _, one := range judged {
		if one.Delay > min(fastest.Delay+SlowDelay, distanceMax) {
			late++
		}
		if one.Sync > max(SlowSync, slowSyncFactor*one.OwnSync) {
			slowSyncs++
		}
	}
	d.late = late
	slow := max(late-usualFactor*a.UsuallyLate, slowSyncs)
	switch {
	case !d.slow && slow >= slowBegin:
		d.slow, d.slowSince, d.wellSince = true, now, now
	case slow > slowEnd:
		d.wellSince = now
	case now-d.wellSince >= wellTime:
		d.slow = false
	}
}

// Late returns how many of the last answers were late.
func (d *Delays) Late() int { return d.late }

// SlowFor returns how long the node has been slow; 0 if it is not.
func (d *Delays) SlowFor(now time.Duration) time.Duration {
	if !d.slow {
		return 0
	}
	return max(now-d.slowSince, 1)
}

// JudgeSlowness returns how long more than half of the other live nodes have found a node slow; 0 if
// it is not slow. found has what each of them has found. JudgeSlowness sorts it.
func JudgeSlowness(found []time.Duration) time.Duration {
	if len(found) == 0 {
		return 0
	}
	slices.Sort(found)
	return found[(len(found)-1)/2]
}
