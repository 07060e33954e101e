package linkprobe

import (
	"testing"
	"time"
)

// link is what happens to the queue of one peer in each sample.
type link struct {
	offered, capacity uint64
	snapshots         uint64
	absent            bool
	probeWait         time.Duration // 0: long if the queue is
}

const fast = 1 << 40

type phase struct {
	seconds int
	links   []link // the first one is judged
}

// thinAfter returns whether the first link is found thin at any time of the last phase.
func thinAfter(phases []phase) (thin bool) {
	n := len(phases[0].links)
	traffic, unanswered, peers := make([]Traffic, n), make([]int, n), make([]*Backlog, n)
	for i := range peers {
		peers[i] = new(Backlog)
	}
	for _, p := range phases {
		thin = false
		for range 2 * p.seconds {
			for i, l := range p.links {
				t := &traffic[i]
				t.Queued += l.offered
				t.Dequeued = min(t.Dequeued+l.capacity, t.Queued)
				t.Snapshots += l.snapshots
				if unanswered[i]++; !l.absent {
					unanswered[i] = 0
				}
				wait := time.Millisecond
				if t.Dequeued < t.Queued {
					wait = 100 * time.Millisecond
				}
				peers[i].NoteProbe(max(wait, l.probeWait))
				peers[i].Sample(*t, time.Second/2, unanswered[i])
			}
			thin = thin || peers[0].ThinLinkDelay(peers) > 0
		}
	}
	return thin
}

func TestThinLink(t *testing.T) {
	var (
		idle     = link{capacity: fast}
		well     = link{offered: 100, capacity: fast}
		thin     = link{offered: 100, capacity: 50}
		atLimit  = link{offered: 50, capacity: 50} // keeps the queue that it has
		absent   = link{absent: true}
		bursting = link{offered: 2000, capacity: 50}
	)
	healthy := phase{30, []link{well, well}}
	for name, c := range map[string]struct {
		phases []phase
		thin   bool
	}{
		"healthy":             {[]phase{healthy}, false},
		"one link gets thin":  {[]phase{healthy, {10, []link{thin, well}}}, true},
		"thin from the start": {[]phase{{10, []link{thin, well}}}, true},
		"the clients wait for it": {
			[]phase{healthy, {3, []link{thin, well}}, {30, []link{atLimit, atLimit}}, {1, []link{atLimit, atLimit}}}, true},
		"all links get thin": {[]phase{healthy, {60, []link{thin, thin}}}, false},
		"on equal links, the clients pile up behind one": {
			[]phase{{30, []link{idle, idle}}, {3, []link{thin, atLimit}}, {60, []link{atLimit, atLimit}}}, false},
		"this node's own link is full": {
			[]phase{healthy, {60, []link{thin, {offered: 100, capacity: fast, probeWait: 30 * time.Millisecond}}}}, false},
		"it leads the busiest shard": {
			[]phase{healthy, {30, []link{well, {offered: 10, capacity: fast}}}, {60, []link{thin, {offered: 10, capacity: fast}}}},
			false},
		"it receives snapshots":                             {[]phase{healthy, {60, []link{{offered: 100, capacity: 50, snapshots: 100}, well}}}, false},
		"the only other peer is dead":                       {[]phase{healthy, {10, []link{well, absent}}, {60, []link{thin, absent}}}, false},
		"it is the only peer":                               {[]phase{{60, []link{thin}}}, false},
		"most links are as thin":                            {[]phase{{60, []link{thin, thin, thin, well}}}, false},
		"the link between two sites of three nodes is full": {[]phase{{60, []link{thin, thin, thin, well, well}}}, false},
		"two of five links are thin":                        {[]phase{{60, []link{thin, thin, well, well, well}}}, true},
		"it catches up after a restart": {
			[]phase{healthy, {5, []link{absent, well}}, {2, []link{idle, well}}, {200, []link{bursting, well}}}, false},
		"it never catches up": {[]phase{healthy, {5, []link{absent, well}}, {320, []link{thin, well}}}, true},
		"it gets thin after it has caught up": {
			[]phase{healthy, {5, []link{absent, well}}, {10, []link{well, well}}, {10, []link{thin, well}}}, true},
	} {
		if got := thinAfter(c.phases); got != c.thin {
			t.Errorf("%s: thin is %t", name, got)
		}
	}
}
