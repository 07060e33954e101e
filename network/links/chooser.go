package links

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// The direct path is asked every returnInterval, and taken again when it has answered for a link's hold time.
	returnInterval   = time.Second
	holdMin, holdMax = 10 * time.Second, 160 * time.Second
	// flapWindow is the time after a change in which another one doubles the hold time.
	flapWindow = 30 * time.Second
	// silenceMax is how long the connections on a path that works may be silent.
	silenceMax = 2 * time.Second
)

// QuestionBytes is the size of a question of Dialer.Ask, and of its answer. It is more than a jumbo frame, and less
// than TCP's initial window.
const QuestionBytes = 10 << 10

// Path is a way to a node.
type Path struct {
	Node         shard.NodeID
	Address      string
	Relay        shard.NodeID // 0: the path is direct
	RelayAddress string
}

func (p Path) direct() Path { return Path{Node: p.Node, Address: p.Address} }

// timeout returns that of a question.
func (p Path) timeout() time.Duration {
	if p.Relay != 0 {
		return relayedTimeout
	}
	return directTimeout
}

// Dialer makes a node's connections. Its methods do not block.
type Dialer interface {
	// Ask opens a connection on a path, and closes it again. It calls done once, from any goroutine: with true if the path's
	// node has answered within the timeout. QuestionBytes travel in each direction.
	Ask(p Path, timeout time.Duration, done func(answered bool))
	// Use ends all connections to p.Address. Later ones take p.
	Use(p Path)
	// Dialed reports whether a connection to an address was begun since the last call, other than by Ask.
	Dialed(address string) bool
}

// Peer is another node of the cluster.
type Peer struct {
	Node     shard.NodeID
	Address  string
	Locality shard.Locality
	Silent   bool // it has answered no probe since the last Update
}

// Broken is a link on which a peer does not answer.
type Broken struct {
	Node  shard.NodeID
	Relay shard.NodeID  // through which it answers; 0: none
	Since time.Duration // by Config.Env
}

// Config has all that a Chooser needs.
type Config struct {
	Node     shard.NodeID
	Locality shard.Locality
	Env      env.Env
	Queue    env.Queue // runs the Chooser's steps
	Dialer   Dialer
	Logger   *slog.Logger
}

// Chooser chooses the path to each peer.
type Chooser struct {
	cfg       Config
	links     map[shard.NodeID]*link
	broken    atomic.Pointer[[]Broken]
	detours   atomic.Uint64
	allSilent bool // at the last Update
	budget    budget
}

// link is what a Chooser knows of the way to one peer.
type link struct {
	peer      Peer
	path      Path
	changedAt time.Duration // of the last call of Use
	hold      time.Duration // see holdMin; 0 before the first change
	answerAt  time.Duration // when the peer was last seen to answer probes
	directAt  time.Duration // the same, on the direct path

	silentUpdates int // since answerAt, without those at which the link was not due

	lateUntil, recoveredUntil time.Duration // see late.go
	probation                 probation

	asking  bool // a trial runs, or a question on the direct path
	askAt   time.Duration
	suspect bool // the present path has failed a question, and no trial has begun since
	// Of the last trials: their outcome, and how many in a row had it.
	outcome outcome
	streak  int
	// returnAt is when the direct path is taken again, if it goes on answering; 0: it does not answer.
	returnAt time.Duration
	// shared is a path that shareRelay has proposed, and that awaits its trial. It proposes none before shareAt.
	shared  Path
	shareAt time.Duration
}

// NewChooser returns a Chooser that takes all paths for direct.
func NewChooser(cfg Config) *Chooser {
	c := &Chooser{cfg: cfg}
	c.broken.Store(new([]Broken))
	return c
}

// Broken returns the links that were broken at the last Update, in the order of their nodes. It is safe for concurrent use.
func (c *Chooser) Broken() []Broken { return *c.broken.Load() }

// Detours returns how often a path through a relay was taken. It is safe for concurrent use.
func (c *Chooser) Detours() uint64 { return c.detours.Load() }

// Update is called on Config.Queue after each interval of probes, with all other nodes.
func (c *Chooser) Update(peers []Peer) {
	now := c.cfg.Env.Now()
	c.follow(peers, now)
	c.allSilent = !slices.ContainsFunc(peers, func(p Peer) bool { return !p.Silent })
	c.budget.refill(now, c.latePeers(now))
	var broken []Broken
	var due []*link
	for _, l := range c.sortedLinks() {
		relayed := l.path.Relay != 0
		if relayed || now-l.answerAt >= silenceMax {
			broken = append(broken, Broken{Node: l.peer.Node, Relay: l.path.Relay, Since: l.directAt})
		}
		l.abandonProbation()
		c.tryShared(l, now)
		if l.asking || now < l.askAt || l.isSpared(now) {
			continue
		}
		if l.peer.Silent {
			l.silentUpdates++
		}
		if l.fails() || relayed || l.isOnProbation(now) {
			due = append(due, l)
		}
	}
	c.broken.Store(&broken)
	c.askWithinBudget(c.retryLoser(due, now), now)
}

// askWithinBudget begins trials and questions, the most urgent first. The others wait for a later Update.
func (c *Chooser) askWithinBudget(due []*link, now time.Duration) {
	slices.SortStableFunc(due, func(a, b *link) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.askAt, b.askAt))
	})
	due = c.thinOut(due, now)
	// Only the first link may take the last connections. If a zone fails, some are left for the next Update.
	for floor := 0; len(due) > 0 && due[0].rank() == justFailed && c.budget.left() > floor; due = due[1:] {
		c.beginTrial(due[0], charged, c.alternatives(due[0])...)
		floor = 2 * relaysAsked
	}
	for ; len(due) > 0 && due[0].rank() == suspected && c.budget.left() > 2*relaysAsked; due = due[1:] {
		c.beginTrial(due[0], charged, c.alternatives(due[0])...)
	}
	for _, l := range c.sortedLinks() {
		if !l.peer.Silent && !l.isSpared(now) && c.budget.left() > reservedConnections/2 {
			c.askIfDialed(l)
		}
	}
	for _, l := range due {
		switch {
		case c.budget.left() <= reservedConnections:
			return
		case l.fails():
			c.beginTrial(l, charged, c.alternatives(l)...)
		case l.isOnProbation(now):
			relays := c.alternatives(l)
			l.probation.trial = c.beginTrial(l, charged, relays[:min(len(relays), 1)]...)
		default:
			c.askDirect(l)
		}
	}
}

func (l *link) fails() bool { return l.peer.Silent || l.suspect }

// The ranks of links that are due, the most urgent first.
const (
	justFailed = iota // it is due for the first time
	suspected         // it has failed a question, as many do when nodes start together
	undecided         // it has had fewer than decisiveTrials
	settled           // its peer is down or answers through a relay, or it is on probation
)

// decisiveTrials is the number of trials with one outcome after which another outcome is unlikely.
const decisiveTrials = 3

func (l *link) rank() int {
	switch {
	case l.silentUpdates == 1:
		return justFailed
	case l.suspect:
		return suspected
	case l.peer.Silent && l.streak < decisiveTrials:
		return undecided
	}
	return settled
}

// follow notes who has answered, and forgets the links to nodes that have left the cluster or have moved.
func (c *Chooser) follow(peers []Peer, now time.Duration) {
	links := make(map[shard.NodeID]*link, len(peers))
	for _, p := range peers {
		l := c.links[p.Node]
		if l == nil || l.peer.Address != p.Address {
			l = &link{path: Path{Node: p.Node, Address: p.Address}, answerAt: now, directAt: now}
			p.Silent = false // it was not probed yet
		}
		if l.peer.Silent && !p.Silent && !l.asking {
			l.askAt, l.streak = 0, 0
		}
		if l.peer.Silent && !p.Silent {
			l.noteAnswer(now)
		}
		if !p.Silent {
			l.answerAt, l.silentUpdates, l.shared = now, 0, Path{}
		}
		if !p.Silent && l.path.Relay == 0 {
			l.directAt = now
		}
		l.peer, links[p.Node] = p, l
	}
	for _, l := range c.sortedLinks() {
		if links[l.peer.Node] != l && l.path.Relay != 0 {
			c.cfg.Dialer.Use(l.path.direct())
		}
	}
	c.links = links
}

func (c *Chooser) sortedLinks() []*link {
	links := make([]*link, 0, len(c.links))
	for _, id := range slices.Sorted(maps.Keys(c.links)) {
		links = append(links, c.links[id])
	}
	return links
}

// ask is Dialer.Ask. done is a step, and does not run if the link was forgotten meanwhile.
func (c *Chooser) ask(l *link, p Path, timeout time.Duration, done func(answered bool)) {
	c.cfg.Dialer.Ask(p, timeout, func(answered bool) {
		c.cfg.Queue.Submit(func() {
			if c.links[p.Node] == l {
				done(answered)
			}
		})
	})
}

// askIfDialed tests the present path after a new connection, which may replace one that is stuck.
func (c *Chooser) askIfDialed(l *link) {
	path := l.path
	dialed := c.cfg.Dialer.Dialed(path.Address)
	if !dialed {
		return
	}
	// A return causes dials, too. With the short timeout a slow link would be left again after each one.
	timeout := path.timeout()
	if path.Relay == 0 && (l.hold == 0 || c.cfg.Env.Now()-l.changedAt > flapWindow) {
		timeout = dialedTimeout
	}
	c.budget.spend(path)
	c.ask(l, path, timeout, func(answered bool) {
		if l.path == path {
			l.suspect = !answered
		}
	})
}

// askDirect asks a relayed peer on the direct path, and returns to that when it has answered for long enough.
func (c *Chooser) askDirect(l *link) {
	// Updates are not punctual. With the whole interval, some questions would wait for one more.
	l.asking, l.askAt = true, c.cfg.Env.Now()+returnInterval*3/4
	c.budget.spend(l.path.direct())
	c.ask(l, l.path.direct(), directTimeout, func(answered bool) {
		l.asking = false
		switch now := c.cfg.Env.Now(); {
		case !answered:
			l.returnAt = 0
		case l.returnAt == 0:
			l.returnAt = now + l.hold
		case now >= l.returnAt:
			c.use(l, l.path.direct())
			c.cfg.Logger.Info(directAgain, "peer", l.peer.Node)
		}
	})
}

const directAgain = "a node is directly reachable again; no longer relaying connections to it"

// use makes all connections to a peer anew, on a path.
func (c *Chooser) use(l *link, p Path) {
	now := c.cfg.Env.Now()
	l.path, l.changedAt, l.askAt, l.streak, l.returnAt = p, now, now+retryMin, 0, 0
	l.suspect, l.shared, l.probation = false, Path{}, probation{}
	c.cfg.Dialer.Use(p)
}

// noteFailure sets the hold time of a link whose connections are about to be given up. It looks back for longer than the hold
// time: that of a reconnect has to pass before the next one.
func (l *link) noteFailure(now time.Duration) {
	if now-l.changedAt > max(flapWindow, 2*l.hold) {
		l.hold = 0
	}
	l.hold = min(max(2*l.hold, holdMin), holdMax)
}
