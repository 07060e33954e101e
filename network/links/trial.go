package links

import (
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
)

const (
	// A question takes four round trips on a direct path, and eight through a relay. A relay that does not reach the node says so
	// earlier.
	directTimeout  = 2 * time.Second
	relayedTimeout = 5 * time.Second
	// dialedTimeout is that of the question after a dial. It ends before the next Update.
	dialedTimeout = 400 * time.Millisecond
	// grace is how much later than another path the present one may answer.
	grace = 250 * time.Millisecond
	// promptMax is the time within which an answer shows that no node on its path is overloaded.
	promptMax = time.Second
	// relaysAsked is the number of relays in one trial: all of a cluster of five.
	relaysAsked = 3
	// The pause between trials with the same outcome doubles from retryMin to retryMax.
	retryMin, retryMax = 400 * time.Millisecond, 1600 * time.Millisecond
)

// outcome is that of a trial, for the present path.
type outcome uint8

const (
	won outcome = iota
	lost
	unanswered // on every path
)

// cost says whether a trial counts against the budget.
type cost bool

const charged, free cost = true, false

// trial is a race between the present path to a peer and others.
type trial struct {
	chooser *Chooser
	link    *link
	cost    cost
	began   time.Duration
	waiting int  // questions without a result
	failed  bool // the question on the present path
	rival   Path // the first other path that has answered; zero: none has
	prompt  bool // the rival has answered within promptMax
	over    bool
}

func (c *Chooser) beginTrial(l *link, cost cost, others ...Path) *trial {
	paths := append([]Path{l.path}, others...)
	t := &trial{chooser: c, link: l, cost: cost, began: c.cfg.Env.Now(), waiting: len(paths)}
	if cost == charged {
		c.budget.spend(paths...)
	}
	l.asking, l.suspect = true, false
	for _, p := range paths {
		c.ask(l, p, p.timeout(), func(answered bool) { t.record(p, answered) })
	}
	return t
}

// alternatives returns the paths that a trial compares with the present one.
func (c *Chooser) alternatives(l *link) (paths []Path) {
	if l.path.Relay != 0 {
		paths = append(paths, l.path.direct())
	}
	relays, skip := c.relays(l), 0
	if l.outcome == unanswered {
		skip = l.streak * relaysAsked // these were asked in vain
	}
	for i := range min(len(relays), relaysAsked) {
		relay := relays[(skip+i)%len(relays)]
		paths = append(paths, Path{Node: l.peer.Node, Address: l.peer.Address, Relay: relay.Node, RelayAddress: relay.Address})
	}
	return paths
}

// relays returns the peers that could relay for a link, except the one that does. Those of a third locality come first: what
// breaks is often the link between two zones. Otherwise the order begins after this node, so that not all nodes ask the same.
func (c *Chooser) relays(l *link) (relays []Peer) {
	for _, other := range c.sortedLinks() {
		present := other.peer.Node == l.path.Relay && other.peer.Address == l.path.RelayAddress
		if other != l && !present && !other.peer.Silent && other.path.Relay == 0 {
			relays = append(relays, other.peer)
		}
	}
	rank := func(p Peer) int {
		if p.Locality != c.cfg.Locality && p.Locality != l.peer.Locality {
			return 0
		}
		return 1
	}
	slices.SortFunc(relays, func(a, b Peer) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Node-c.cfg.Node, b.Node-c.cfg.Node)) // IDs are unsigned
	})
	return relays
}

// record notes the result of one question.
func (t *trial) record(p Path, answered bool) {
	if t.over {
		return
	}
	t.waiting--
	now := t.chooser.cfg.Env.Now()
	prompt := now-t.began < promptMax
	switch present := p == t.link.path; {
	case present && answered:
		t.end(won)
		return
	case present:
		t.failed = true
	case !prompt && t.link.isLate(now): // such an answer says nothing about the path
	case answered && t.rival == Path{}:
		t.rival, t.prompt = p, prompt
		t.chooser.cfg.Env.AfterFunc(grace, t.chooser.cfg.Queue, func() { t.end(lost) })
	}
	switch {
	case t.failed && t.rival != Path{}:
		t.end(lost)
	case t.waiting == 0:
		t.end(unanswered)
	}
}

// end acts on the outcome, unless the trial has ended already.
func (t *trial) end(o outcome) {
	c, l := t.chooser, t.link
	if t.over || c.links[l.peer.Node] != l {
		return
	}
	t.over = true
	if o != l.outcome {
		l.outcome, l.streak = o, 0
	}
	now := c.cfg.Env.Now()
	l.asking, l.askAt = false, now+retry.Backoff{Min: retryMin, Max: retryMax}.Pause(l.streak)
	l.streak++
	t.judgeLateness(o, now)
	if o == unanswered && c.allSilent {
		l.hold, l.askAt = 0, now+retryMin // a fault of all links says nothing against this one
	}
	switch flaps := t.judgeFlapping(o, now); {
	case o == lost && l.streak == 1 && !flaps:
		c.beginTrial(l, t.cost, t.rival)
		if t.prompt {
			c.shareRelay(l, t.rival)
		}
	case o == lost:
		c.leavePath(l, t.rival)
	case o == won && l.streak > 1 && l.peer.Silent && now-l.answerAt >= silenceMax && now-l.changedAt >= l.hold:
		l.noteFailure(now)
		c.use(l, l.path)
		c.cfg.Logger.Warn("an unreachable node responded on a new connection; reopening all connections to it",
			"peer", l.peer.Node)
	case o == unanswered && l.path.Relay != 0 && l.peer.Silent:
		c.use(l, l.path.direct()) // nothing says any more that it is the link which fails
	}
}

// shareRelay tries a path that has won for one link for the other silent peers of that locality. Within the budget, all
// links to a zone would take many seconds. So these trials are free, and each link gets one in a flapWindow at most.
func (c *Chooser) shareRelay(winner *link, p Path) {
	now := c.cfg.Env.Now()
	for _, l := range c.sortedLinks() {
		alike := l.peer.Locality == winner.peer.Locality && l.path.Relay == winner.path.Relay && l.peer.Node != p.Relay
		if alike && l != winner && l.peer.Silent && now >= l.shareAt {
			p.Node, p.Address = l.peer.Node, l.peer.Address
			l.shared, l.shareAt = p, now+flapWindow
			c.tryShared(l, now)
		}
	}
}

// tryShared begins the trial of a proposed path, if there is one and the link is due.
func (c *Chooser) tryShared(l *link, now time.Duration) {
	if l.shared != (Path{}) && !l.asking && now >= l.askAt {
		c.beginTrial(l, free, l.shared)
		l.shared = Path{}
	}
}

func (c *Chooser) leavePath(l *link, p Path) {
	if p.Relay == 0 {
		c.use(l, p)
		c.cfg.Logger.Info(directAgain, "peer", p.Node)
		return
	}
	l.noteFailure(c.cfg.Env.Now())
	c.detours.Add(1)
	c.use(l, p)
	c.cfg.Logger.Warn("a node is not directly reachable; relaying connections through another node", "peer", p.Node,
		"address", p.Address, "relay", p.Relay)
}
