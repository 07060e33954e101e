package links

import (
	"slices"
	"time"
)

// A peer that is overloaded answers late on every path, and the trials of all other nodes add to its load. So a peer
// whose trial has shown that is taken to be late, for as long as its short silences recur:
//
//   - It gets no question, unless it stays silent for silenceMax.
//   - A relay has to answer promptly to win. Otherwise chance decides which path is less late.
//
// A link that loses packets looks different: some path answers its trial at once.
const (
	// lateAnswer is the time within which some path answers a trial, unless the peer is late.
	lateAnswer = 400 * time.Millisecond
	lateWindow = 10 * time.Second
	// smallClusterPeers is the number of peers whose trials any node can bear. With so few, no peer is taken to be late.
	smallClusterPeers = 6
	sampledLinks      = 2 // see thinOut
)

func (l *link) isLate(now time.Duration) bool { return now < l.lateUntil }

// isSpared reports whether the link gets no question now.
func (l *link) isSpared(now time.Duration) bool { return l.isLate(now) && now-l.answerAt < silenceMax }

// judgeLateness notes what a trial that ends has shown of its peer.
func (t *trial) judgeLateness(o outcome, now time.Duration) {
	l := t.link
	switch answersProbes := now-l.answerAt < silenceMax; {
	case len(t.chooser.links) <= smallClusterPeers || now-t.began < lateAnswer:
		l.lateUntil = 0
	case o == won || (answersProbes && !t.prompt):
		l.lateUntil = now + lateWindow
	}
}

// noteAnswer is called when a silent peer answers probes again.
func (l *link) noteAnswer(now time.Duration) {
	if l.isLate(now) {
		l.lateUntil = now + lateWindow
	}
	if l.changedAt <= l.answerAt {
		l.recoveredUntil = now + lateWindow
	}
}

// latePeers counts the peers that are late, or have just ended a silence without a change of path. Their number divides
// the rate of the budget: if there are many, this node is overloaded, or the others that are silent will answer too.
func (c *Chooser) latePeers(now time.Duration) (count int) {
	if len(c.links) <= smallClusterPeers {
		return 0
	}
	for _, l := range c.links { //order-free: it only counts
		if l.isLate(now) || now < l.recoveredUntil {
			count++
		}
	}
	return count
}

// thinOut removes most of the due links if many have begun to fail together. They have a common cause, which a sample
// shows as well, and the bursts of all nodes would prolong an overload. A link gets its own trial after silenceMax.
func (c *Chooser) thinOut(due []*link, now time.Duration) []*link {
	if len(c.links) <= smallClusterPeers {
		return due
	}
	isFresh := func(l *link) bool { return l.fails() && now-l.answerAt < silenceMax }
	var sampled, failedNow int
	for _, l := range c.links { //order-free: it only counts
		switch {
		case isFresh(l) && l.asking:
			sampled++
		case l.rank() == justFailed:
			failedNow++
		}
	}
	return slices.DeleteFunc(due, func(l *link) bool {
		if !isFresh(l) {
			return false
		}
		sampled++
		return sampled > sampledLinks && (l.rank() != justFailed || failedNow > sampledLinks)
	})
}
