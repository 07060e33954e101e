package incident

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// pauseMin is the gap between two observations that counts as a pause of the process.
	pauseMin = 2 * time.Second
	// silentAfter is the time without an answer after which a peer is logged, and is named as a cause.
	silentAfter = 2500 * time.Millisecond
	// shardsInterval is the time between two looks at all replicas, while a peer is silent.
	shardsInterval = 2 * time.Second
	// listedMax bounds the nodes or shards that a line names.
	listedMax = 10
)

// Config has what a Log asks its node. Only Describe may be called by Log.MetaLeader.
type Config struct {
	Clock
	Logger *slog.Logger
	Self   shard.NodeID
	// CutOffAfter is the time without contact after which the node stops being ready.
	CutOffAfter time.Duration
	// Describe returns the address and the name of a node, or "" if it has left the cluster.
	Describe func(shard.NodeID) string
	// WithoutQuorum returns the shards with a replica on this node that lack a quorum without the given nodes.
	WithoutQuorum func(silent []shard.NodeID) []shard.ID
	// MetaVoters returns the voters of the meta shard, or nil if they are unknown.
	MetaVoters func() []shard.NodeID
}

// Observation is what a node knows at one moment.
type Observation struct {
	// ContactAt is when the node last knew that the meta shard had a quorum.
	ContactAt time.Duration
	// Unanswered has, in order of ID, the peers that have not answered the last probe.
	Unanswered []Silence
	// DiskStall is how long a write or a sync has been hanging.
	DiskStall time.Duration
	// Unrouted is a live node that leads shards, and to which there is no path; 0: none.
	Unrouted shard.NodeID
}

// Silence is the time for which a peer has left probes unanswered. It excludes the time in which none were sent.
type Silence struct {
	Node   shard.NodeID
	Lasted time.Duration
}

// Log turns observations into log lines. Calls of Observe must not overlap.
type Log struct {
	cfg Config

	observedAt time.Duration
	runsSince  time.Duration // the first observation after the start or a pause; 0: none yet
	peers      []silentPeer  // in order of ID

	outage, shards, disk, partition Condition
	outageEnd                       string        // the message that ends outage
	partitionedAt                   time.Duration // of the last observation with Unrouted
	shardsAt                        time.Duration // of the last look at all replicas

	mu     sync.Mutex
	leader shard.NodeID // the last known leader of the meta shard
	term   uint64
}

type silentPeer struct {
	node shard.NodeID
	Condition
}

// NewLog returns a Log that has observed nothing.
func NewLog(cfg Config) *Log {
	require.Fields(cfg)
	require.Fields(cfg.Clock)
	return &Log{cfg: cfg}
}

// MetaLeader logs a new leader of the meta shard, which is the leader that etcd's API reports. leader may be 0. It is
// safe for concurrent use.
func (l *Log) MetaLeader(leader shard.NodeID, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leader == 0 || term < l.term || (term == l.term && leader == l.leader) {
		return
	}
	attributes := []any{"leader", l.name(leader), "term", term}
	if l.leader != 0 && l.leader != leader {
		attributes = append(attributes, "previous", l.name(l.leader))
	}
	l.leader, l.term = leader, term
	l.cfg.Logger.Info("the meta shard has elected a leader, which etcd clients see as the cluster's leader", attributes...)
}

// Observe logs the conditions that have begun or ended since the last call.
func (l *Log) Observe(o Observation) {
	now := l.cfg.Now()
	l.observePause(now)
	l.observeDisk(now, o.DiskStall)
	l.observePeers(now, o.Unanswered)
	l.observeOutage(now, o.ContactAt)
	l.observeShards(now)
	l.observePartition(now, o.ContactAt, o.Unrouted)
}

func (l *Log) observePause(now time.Duration) {
	switch gap := now - l.observedAt; {
	case l.runsSince == 0:
		l.runsSince = max(now, 1)
	case gap >= pauseMin:
		var pause Condition
		pause.Begin(l.cfg.Clock, gap)
		l.cfg.Logger.Warn("this process has resumed; it was paused, or got no CPU time", pause.End(now))
		l.runsSince = now
	}
	l.observedAt = now
}

// observeDisk logs only the end. The storage engine logs the start, because it knows the file.
func (l *Log) observeDisk(now, stall time.Duration) {
	switch {
	case stall > 0 && !l.disk.Active():
		l.disk.Begin(l.cfg.Clock, stall)
	case stall == 0 && l.disk.Active():
		l.cfg.Logger.Info("the disk no longer hangs", l.disk.End(now))
	}
}

// observePeers logs no warning, because every rolling restart would cause one.
func (l *Log) observePeers(now time.Duration, unanswered []Silence) {
	var peers []silentPeer
	var absent []shard.NodeID
	var since slog.Attr
	for _, s := range unanswered {
		if s.Lasted < silentAfter {
			continue
		}
		p := silentPeer{node: s.Node}
		if i := slices.IndexFunc(l.peers, func(p silentPeer) bool { return p.node == s.Node }); i >= 0 {
			p = l.peers[i]
			l.peers = slices.Delete(l.peers, i, i+1) // those that remain have stopped being silent
		} else {
			absent, since = append(absent, p.node), p.Begin(l.cfg.Clock, s.Lasted)
		}
		peers = append(peers, p)
	}
	if len(absent) > 0 {
		l.cfg.Logger.Info("no response from peers; they are down or paused, or the network to them has failed",
			"peers", l.names(absent), since)
	}
	for _, p := range l.peers {
		if l.cfg.Describe(p.node) == "" {
			l.cfg.Logger.Info("an unresponsive peer was removed from the cluster", "peer", uint64(p.node), p.End(now))
		} else {
			l.cfg.Logger.Info("a peer is responding again", "peers", l.name(p.node), p.End(now))
		}
	}
	l.peers = peers
}

// observeOutage ignores the time before a pause, in which this node could not have had any contact.
func (l *Log) observeOutage(now, contactAt time.Duration) {
	lasted := now - max(contactAt, l.runsSince)
	switch {
	case !l.outage.Active() && lasted >= l.cfg.CutOffAfter:
		message, end, cause := l.explainOutage()
		l.outageEnd = end
		l.cfg.Logger.Warn(message, "cause", cause, l.outage.Begin(l.cfg.Clock, lasted))
	case l.outage.Active() && now-contactAt < l.cfg.CutOffAfter:
		l.cfg.Logger.Info(l.outageEnd, l.outage.End(contactAt))
	}
}

// explainOutage returns the messages for the start and the end of an outage, and its cause.
func (l *Log) explainOutage() (message, end, cause string) {
	voters := l.cfg.MetaVoters()
	silent := slices.DeleteFunc(l.silentNodes(), func(id shard.NodeID) bool {
		return voters != nil && !slices.Contains(voters, id)
	})
	if len(silent) > 0 && 2*len(silent) >= len(voters) {
		return "no quorum; this node cannot serve writes or linearizable reads",
			"quorum is restored; this node is serving requests again",
			"no response from " + l.names(silent) + "; they are down, or this node is partitioned from them"
	}
	l.mu.Lock()
	leader := l.leader
	l.mu.Unlock()
	switch {
	case l.disk.Active():
		cause = "the disk of this node hangs"
	case slices.Contains(silent, leader):
		cause = "no response from its leader, " + l.name(leader) + ", and no other has been elected yet"
	default:
		cause = "its voters are reachable, but may be overloaded or have disks that hang; run `kiloraft doctor`"
	}
	return "the meta shard is unavailable; this node cannot serve writes or linearizable reads",
		"the meta shard is available; this node is serving requests again", cause
}

// observeShards covers the shards that lose their quorum while the meta shard keeps its own.
func (l *Log) observeShards(now time.Duration) {
	silent := l.silentNodes()
	var lost []shard.ID
	if len(silent) > 0 {
		if now < l.shardsAt+shardsInterval {
			return
		}
		l.shardsAt, lost = now, l.cfg.WithoutQuorum(silent)
	}
	switch {
	case len(lost) == 0 && l.shards.Active():
		l.cfg.Logger.Info("all shards on this node have a quorum again", l.shards.End(now))
	case len(lost) > 0 && !l.shards.Active() && !slices.Contains(lost, shard.MetaID):
		last := slices.MaxFunc(l.peers, func(a, b silentPeer) int { return cmp.Compare(a.began, b.began) })
		slices.Sort(lost)
		l.cfg.Logger.Warn("shards on this node have no quorum, so their keys are unavailable", "count", len(lost),
			"shards", list(lost, func(id shard.ID) string { return fmt.Sprint(id) }),
			"cause", "no response from "+l.names(silent), l.shards.Begin(l.cfg.Clock, now-last.began))
	}
}

// observePartition needs new contact for the end, because a node that is cut off altogether finds no partition either.
func (l *Log) observePartition(now, contactAt time.Duration, unrouted shard.NodeID) {
	if unrouted != 0 {
		l.partitionedAt = now
	}
	switch {
	case unrouted != 0 && !l.partition.Active():
		var lasted time.Duration
		if i := slices.IndexFunc(l.peers, func(p silentPeer) bool { return p.node == unrouted }); i >= 0 {
			lasted = now - l.peers[i].began
		}
		l.cfg.Logger.Warn("partitioned from a live node that leads shards; this node is not ready",
			"peers", l.name(unrouted), l.partition.Begin(l.cfg.Clock, lasted))
	case unrouted == 0 && l.partition.Active() && contactAt > l.partitionedAt:
		l.cfg.Logger.Info("no longer partitioned from any leader", l.partition.End(now))
	}
}

func (l *Log) silentNodes() (nodes []shard.NodeID) {
	for _, p := range l.peers {
		nodes = append(nodes, p.node)
	}
	return nodes
}

// name returns "node 3 (10.0.0.3:2380, n3)".
func (l *Log) name(id shard.NodeID) string {
	switch text := l.cfg.Describe(id); {
	case id == l.cfg.Self:
		return fmt.Sprintf("node %d (this node)", id)
	case text != "":
		return fmt.Sprintf("node %d (%s)", id, text)
	}
	return fmt.Sprintf("node %d", id)
}

func (l *Log) names(nodes []shard.NodeID) string { return list(nodes, l.name) }

func list[T any](all []T, format func(T) string) string {
	var texts []string
	for _, x := range all[:min(len(all), listedMax)] {
		texts = append(texts, format(x))
	}
	if more := len(all) - len(texts); more > 0 {
		return strings.Join(texts, ", ") + " and " + words.Count(more) + " more"
	}
	return words.Join(texts, "and")
}
