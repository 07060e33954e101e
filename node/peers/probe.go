package peers

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/placement/successor"
	"github.com/kiloraft/kiloraft/shard"
)

// Each node sends probes to all others and measures how long the answers take. Probes are datagrams
// on the connection of the raft messages. They wait for the network and the process, but not for queued
// messages. A link that is too thin shows in its queue instead (linkprobe.Backlog). For the disk, an answer says how
// long the node's last syncs took. Placement judges what all nodes have measured.
//
// A datagram of a probe is its kind, the probe's number and the sender's sync time in nanoseconds, each
// 8 bytes in big endian.
const probeBytes = 1 + 8 + 8

// probesPending is the number of last probes whose answers count. After a long silence a node
// answers all probes of that time at once, and most of them say nothing new.
const probesPending = 6

// ProbeObserver is told of the probes to other nodes, for metrics. It is called concurrently, and does not block.
type ProbeObserver interface {
	ProbeSent(target shard.NodeID, ok bool)
	ProbeAnswered(target shard.NodeID, roundTrip time.Duration)
}

// ProberConfig configures a Prober.
type ProberConfig struct {
	Now func() time.Duration
	// Send reports whether the transport has taken the datagram.
	Send      func(node shard.NodeID, datagram []byte) bool
	TrafficTo func(node shard.NodeID) linkprobe.Traffic
	Observer  ProbeObserver
}

// Prober measures how fast other nodes answer. Its methods are safe for concurrent use and do not block.
type Prober struct {
	cfg ProberConfig

	mu     sync.Mutex
	number uint64                       // of the last probe
	sentAt [probesPending]time.Duration // by number modulo probesPending
	valid  uint64                       // answers to earlier probes do not count
	peers  map[shard.NodeID]*probedPeer

	syncs       uint64        // of the WAL, until the last probe
	syncTotal   time.Duration // of these
	sync        time.Duration // mean between the last two probes; 0 if there was no sync
	syncRepeats int           // further probes for which sync stays, if no other ends
	lastSync    time.Duration // the last mean that was not 0
	syncHistory successor.SyncHistory
}

// NewProber returns a Prober that knows no node until the first call of Probe.
func NewProber(cfg ProberConfig) *Prober {
	require.Fields(cfg)
	return &Prober{cfg: cfg}
}

// Synced notes the number of all syncs of the WAL so far, and their time. It is called before each probe.
// A sync that took several intervals counts for as many probes. Otherwise the slowest disks would seem idle most of the time.
func (p *Prober) Synced(count uint64, total time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case count > p.syncs:
		p.sync = (total - p.syncTotal) / time.Duration(count-p.syncs)
		p.syncs, p.syncTotal, p.lastSync = count, total, p.sync
		p.syncRepeats = min(int(p.sync/placement.ProbeInterval), probesPending) - 1
	case p.syncRepeats > 0:
		p.syncRepeats--
	default:
		p.sync = 0
	}
	p.syncHistory.Advance(placement.ProbeInterval)
	p.syncHistory.Observe(p.sync)
}

// datagram is called under mu.
func (p *Prober) datagram(kind byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{kind}, number), uint64(p.sync))
}

type probedPeer struct {
	answers   []placement.Answer // since the last probe
	delays    placement.Delays
	backlog   linkprobe.Backlog
	thinLink  placement.Delays // of the messages that wait because the link is too thin
	distance  distance
	syncs     successor.SyncHistory
	lastSync  time.Duration // the last sync time in an answer that was not 0
	heard     bool          // an answer has arrived since the last probe, however late
	heardAt   time.Duration // of the last answer
	missed    int           // probes in a row after which no answer has arrived
	connected atomic.Bool   // the transport has taken the last probe
}

// IsConnected reports whether the transport has taken the last probe for a node.
func (p *Prober) IsConnected(id shard.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && peer.connected.Load()
}

// silent reports whether a node has not answered since the last probe.
func (p *Prober) silent(id shard.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && !peer.heard
}

// AllHeardAt returns a time since which all other nodes have answered.
func (p *Prober) AllHeardAt() time.Duration {
	at := p.cfg.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.peers { //order-free: a minimum
		at = min(at, peer.heardAt)
	}
	return at
}

// UnheardSince returns the nodes that have not answered since a time, and the last answer of any of them.
func (p *Prober) UnheardSince(at time.Duration) (nodes []shard.NodeID, lastHeardAt time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, peer := range p.peers { //order-free: a set and a maximum
		if peer.heardAt < at {
			nodes, lastHeardAt = append(nodes, id), max(lastHeardAt, peer.heardAt)
		}
	}
	return nodes, lastHeardAt
}

// Unanswered returns the silent nodes. It counts probes, so a pause of this node does not make the others seem silent.
func (p *Prober) Unanswered() (silent []incident.Silence) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, peer := range p.peers { //order-free: sorted below
		if peer.missed > 0 && !peer.heard {
			probes := time.Duration(peer.missed + 1) // the last one has not been judged yet
			silent = append(silent, incident.Silence{Node: id, Lasted: probes * placement.ProbeInterval})
		}
	}
	slices.SortFunc(silent, func(a, b incident.Silence) int { return cmp.Compare(a.Node, b.Node) })
	return silent
}

// Probe judges the answers since the last probe, and sends the next one to other nodes.
func (p *Prober) Probe(nodes []shard.NodeID) {
	now := p.cfg.Now()
	p.mu.Lock()
	p.judge(now)
	p.number++
	p.sentAt[p.number%probesPending] = now
	datagram := p.datagram(linkprobe.KindProbe, p.number)
	peers := make(map[shard.NodeID]*probedPeer, len(nodes))
	for _, id := range nodes {
		if peers[id] = p.peers[id]; peers[id] == nil {
			peers[id] = &probedPeer{}
		}
	}
	p.peers = peers // without those that have left the cluster
	p.mu.Unlock()
	for _, id := range nodes {
		ok := p.cfg.Send(id, datagram)
		peers[id].connected.Store(ok)
		p.cfg.Observer.ProbeSent(id, ok)
	}
}

// judge is called under mu. If this node was stalled itself, the answers have waited here. They say
// nothing about the others.
func (p *Prober) judge(now time.Duration) {
	stalled := now-p.sentAt[p.number%probesPending] > placement.ProbeInterval+placement.SlowDelay/2
	if stalled {
		p.valid = p.number + 1
	}
	usuallyLate, backlogs := p.usuallyLate(), p.sampleBacklogs()
	for _, peer := range p.peers { //order-free: each is judged alone
		for _, answer := range peer.answers {
			if !stalled {
				answer.UsuallyLate = usuallyLate
				peer.delays.Add(answer, now)
				peer.distance.add(answer.Delay)
				peer.backlog.NoteProbe(answer.Delay - peer.distance.roundTrip())
				peer.thinLink.Add(placement.Answer{Delay: peer.backlog.ThinLinkDelay(backlogs)}, now)
			}
		}
		peer.missed++
		if peer.heard {
			peer.missed = 0
		}
		peer.answers, peer.heard = peer.answers[:0], false
		peer.syncs.Advance(placement.ProbeInterval)
	}
}

// sampleBacklogs samples the queues to all peers, and returns them. It is called under mu.
func (p *Prober) sampleBacklogs() []*linkprobe.Backlog {
	backlogs := make([]*linkprobe.Backlog, 0, len(p.peers))
	for id, peer := range p.peers { //order-free: they are only counted
		peer.backlog.Sample(p.cfg.TrafficTo(id), placement.ProbeInterval, peer.missed)
		backlogs = append(backlogs, &peer.backlog)
	}
	return backlogs
}

// usuallyLate returns placement.Answer.UsuallyLate. It is called under mu.
func (p *Prober) usuallyLate() int {
	if len(p.peers) < 2 {
		return 0
	}
	late := make([]int, 0, len(p.peers))
	for _, peer := range p.peers { //order-free: sorted below
		late = append(late, peer.delays.Late())
	}
	slices.Sort(late)
	return late[(len(late)-1)/2]
}

// Receive handles a probe or an answer to one, and ignores a malformed datagram.
func (p *Prober) Receive(source shard.NodeID, datagram []byte) {
	if len(datagram) != probeBytes {
		return
	}
	number := binary.BigEndian.Uint64(datagram[1:])
	if datagram[0] == linkprobe.KindProbe {
		p.mu.Lock()
		answer := p.datagram(linkprobe.KindAnswer, number)
		p.mu.Unlock()
		p.cfg.Send(source, answer)
		return
	}
	now := p.cfg.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[source]
	if peer == nil {
		return
	}
	syncTime := time.Duration(binary.BigEndian.Uint64(datagram[9:]))
	peer.heard, peer.heardAt, peer.lastSync = true, now, cmp.Or(syncTime, peer.lastSync)
	peer.syncs.Observe(syncTime)
	if number >= p.valid && number <= p.number && number+probesPending > p.number && len(peer.answers) < probesPending {
		peer.answers = append(peer.answers, placement.Answer{Delay: now - p.sentAt[number%probesPending],
			Sync: syncTime, OwnSync: p.lastSync})
		p.cfg.Observer.ProbeAnswered(source, now-p.sentAt[number%probesPending])
	}
}

// RecentSync returns the mean time of this node's syncs since the last probe, or 0 if there was none.
func (p *Prober) RecentSync() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sync
}

// QuorumSync returns the time of a sync on the slowest disk that a commit may have to wait for. A quorum does without
// the slowest disk of the cluster, unless a node is missing or there are fewer than three.
func (p *Prober) QuorumSync() time.Duration {
	now := p.cfg.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	times := []time.Duration{p.lastSync}
	for _, peer := range p.peers { //order-free: sorted below
		if now-peer.heardAt <= 2*placement.ProbeInterval {
			times = append(times, peer.lastSync)
		}
	}
	slices.Sort(times)
	if len(times) >= 3 && len(times) > len(p.peers) {
		return times[len(times)-2]
	}
	return times[len(times)-1]
}

// AddSlowSyncs sets the field SlowSyncs of reports. Every node tracks the syncs of all, so a new leader of the meta shard
// knows for how long they have been slow.
func (p *Prober) AddSlowSyncs(self shard.NodeID, reports []driver.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range reports {
		r := &reports[i]
		if r.Node == self {
			r.SlowSyncs = p.syncHistory.SlowFor()
		} else if peer := p.peers[r.Node]; peer != nil {
			r.SlowSyncs = peer.syncs.SlowFor()
		}
	}
}

// SlowPeers returns the nodes that this one finds slow.
func (p *Prober) SlowPeers() (slow []*pb.SlowPeer) {
	now := p.cfg.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(p.peers)) {
		thin := p.peers[id].thinLink.SlowFor(now)
		if d := max(p.peers[id].delays.SlowFor(now), thin); d > 0 {
			slow = append(slow, &pb.SlowPeer{Node: uint64(id), Seconds: d.Seconds(), ThinLink: thin > 0})
		}
	}
	return slow
}
