package links

import (
	"slices"
	"time"
)

// A link that fails several times a second stalls its connections for most of the time, because TCP backs off. Yet a
// new connection often gets through, so the link rarely loses two trials in a row. A direct link is therefore put on
// probation if its peer has just fallen silent, and answers a trial at once:
//
//   - It has a trial against one relay at every Update, as far as the budget allows.
//   - It is left after its second lost trial, even if it has won others in between.
//
// An overloaded peer answers late on every path. That ends its probation, so the trials do not add to its load. A new
// silence during a trial that no path has answered ends it too, so that all relays are tried.
const probationTime = 3 * time.Second

// probation is the state of a link that may be flapping. The zero value is none.
type probation struct {
	until  time.Duration
	losses int
	rival  Path   // to which it has lost
	trial  *trial // the last one against a single relay; may be nil
}

func (l *link) isOnProbation(now time.Duration) bool { return now < l.probation.until }

// retryLoser begins the next trial of one due link that has lost on probation, and returns the other links. The trial
// is free: the loss points to the link, and the budget may be empty for many seconds after nodes have started.
func (c *Chooser) retryLoser(due []*link, now time.Duration) []*link {
	i := slices.IndexFunc(due, func(l *link) bool { return l.isOnProbation(now) && l.probation.losses > 0 })
	if i < 0 {
		return due
	}
	due[i].probation.trial = c.beginTrial(due[i], free, due[i].probation.rival)
	return slices.Delete(due, i, i+1)
}

// abandonProbation ends the probation of a silent peer if neither path has answered its trial. The relay may have
// failed together with the link, and the other relays must not wait for its timeout.
func (l *link) abandonProbation() {
	if t := l.probation.trial; t != nil && !t.over && t.rival == (Path{}) && l.peer.Silent {
		t.over, l.asking, l.probation = true, false, probation{}
	}
}

// judgeFlapping notes the outcome of a trial that ends, and reports whether the link has failed its probation.
func (t *trial) judgeFlapping(o outcome, now time.Duration) bool {
	l, took := t.link, now-t.began
	answeredAtOnce := (o == won && took < grace) || (o == lost && took < 2*grace)
	switch {
	case !answeredAtOnce || l.path.Relay != 0:
		l.probation = probation{}
		return false
	case l.isOnProbation(t.began):
	case l.peer.Silent && now-l.answerAt < silenceMax:
		l.probation = probation{until: now + probationTime}
	default:
		return false
	}
	l.askAt = now
	if o == lost {
		l.probation = probation{until: now + probationTime, losses: l.probation.losses + 1, rival: t.rival}
	} else if !l.peer.Silent {
		l.streak = 0 // or the trials of a later silence would begin with the longest pause
	}
	return l.probation.losses > 1
}
