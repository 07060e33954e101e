package linkprobe

import "time"

// Probes overtake other messages, so they do not show that the link of a peer is too thin for the cluster's writes. The
// queue of messages to that peer shows it. But a long queue alone proves little:
//
//   - If the peer leads the busiest shards, or catches up, it receives more than the others. No other node would do
//     better in its place.
//   - If all links are equally full, the queues to the other peers are long too. Or else the waiting clients have all
//     piled up behind one link, and the others are only just not full.
//
// So a link is thin only if its queue is long, and the links to most other peers are better. A better link has room:
// its queue is short, and its probes hardly wait. It also carries about as much or more, and has carried more
// since its queue was last long. A peer that has been absent is left out until it has kept up for a while.
//
// The counts below are of samples. A node takes one with each probe, twice a second.
const (
	rateSmoothing = 8    // the time constant of the moving average of a link's traffic
	peakDecay     = 1200 // the time constant with which its peak is forgotten
	shortSamples  = 10   // for which a queue must have been short, before other links are compared with it

	absentSamples = 6   // without an answer, after which a peer has to catch up
	catchUpMax    = 600 // for which a peer is not judged after an absence
	keptUpSamples = 20  // with a short queue, which end that time early

	// Connections do not share a link evenly. So a thin link may carry up to unevenFactor times as much as a better one,
	// whose peak must be peakFactor times what the thin one carries.
	unevenFactor, peakFactor = 1.33, 1.15
	// If this node's own link is full, the probes to all peers wait, although not equally long.
	probeWaitFactor = 10
)

// Traffic counts the bytes that a node has had for one peer since it started, without urgent messages.
type Traffic struct {
	Queued    uint64 // of messages that have entered the queue
	Dequeued  uint64 // of those that have left it again
	Snapshots uint64 // that were sent beside the queue
}

// Backlog follows the queue of messages to one peer. The zero value is that of a peer without any traffic.
type Backlog struct {
	last      Traffic
	rate      float64       // bytes per sample
	peak      float64       // of rate, since the queue was last long
	waited    time.Duration // for how long the queue has been long; 0: it is short
	probeWait time.Duration // the moving average of what probes take beyond the round trip
	short     int           // samples in a row with a short queue, up to shortSamples
	catchUp   int           // samples for which the peer is not judged
}

// Sample notes the traffic, an interval after the last sample. unanswered is the number of probes in a row that the
// peer has not answered. The queue is long if a message has been in it for the whole interval.
func (b *Backlog) Sample(t Traffic, interval time.Duration, unanswered int) {
	if t.Queued < b.last.Queued { // the transport has forgotten the peer in between
		b.last = Traffic{}
	}
	sent := (t.Dequeued - b.last.Dequeued) + (t.Snapshots - min(t.Snapshots, b.last.Snapshots))
	b.rate += (float64(sent) - b.rate) / rateSmoothing
	if t.Dequeued < b.last.Queued {
		b.waited, b.short = b.waited+interval, 0
		b.peak = 0
		b.catchUp = max(b.catchUp-1, 0)
	} else {
		b.waited, b.short = 0, min(b.short+1, shortSamples)
		b.peak = max(b.peak-b.peak/peakDecay, b.rate)
		b.catchUp = max(b.catchUp-catchUpMax/keptUpSamples, 0)
	}
	b.last = t
	if unanswered >= absentSamples {
		b.catchUp = catchUpMax
	}
}

// NoteProbe notes how much longer than the round trip a probe has taken.
func (b *Backlog) NoteProbe(wait time.Duration) { b.probeWait += (wait - b.probeWait) / rateSmoothing }

// ThinLinkDelay returns for how long messages have had to wait because the peer's link is too thin, or 0 if nothing
// shows that it is. peers are the backlogs of all peers, including this one.
func (b *Backlog) ThinLinkDelay(peers []*Backlog) time.Duration {
	if b.waited == 0 || b.catchUp > 0 {
		return 0
	}
	better := 0
	for _, other := range peers {
		if other.isBetterThan(b) {
			better++
		}
	}
	if 2*better <= len(peers)-1 {
		return 0
	}
	return b.waited
}

// IsThinByVote reports whether enough of a node's peers have found its link thin. Several connections share a thin link,
// and often only the busiest one has a queue. So half of the peers are enough, which is one in a cluster of three.
func IsThinByVote(votes, peers int) bool { return votes > 0 && 2*votes >= peers }

func (b *Backlog) isBetterThan(other *Backlog) bool {
	hasRoom := b.short == shortSamples && b.catchUp == 0 && probeWaitFactor*b.probeWait < other.probeWait
	carriesMore := other.rate < unevenFactor*b.rate && b.peak > peakFactor*other.rate
	return hasRoom && carriesMore
}
