package node

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// rosterInterval is the time between two looks at the roster, once the member is ready.
const rosterInterval = time.Second

// rosterBackoff spaces the reads of those who wait for a change of the roster.
var rosterBackoff = retry.Backoff{Min: 5 * time.Millisecond, Max: 100 * time.Millisecond}

var errAwaitsVotes = errors.New("this member has joined, and not every shard has its voters yet; see `kiloraft status`")

// Members is a node's part in the list of etcd's members (catalog.Roster). It keeps a copy of the list, publishes the
// node's name and URLs there, and records the changes that etcd's calls ask for (members_change.go). Placement's driver
// completes these. Its methods are safe for concurrent use and do not block.
type Members struct {
	node     *Node
	cfg      *etcdmember.Config // nil: the node was not started by etcd's flags, and only admits others
	catalog  *catalog.Catalog
	follower follower
	roster   atomic.Pointer[catalog.Roster]
	ready    chan struct{}
	fenced   atomic.Bool // this process has put the decoy in place of etcd's database

	// These belong to the node's queue.
	version    uint64 // Node.metaVersion before the last read after which nothing was to do
	reads      int    // since the start
	calling    map[shard.NodeID]bool
	lastCalled shard.NodeID
	logged     bool // by logMembership
}

// newMembers begins with the roster of the node's own replica, so that members are listed without a majority, too.
func newMembers(n *Node) (*Members, error) {
	m := &Members{node: n, cfg: n.cfg.Member, catalog: n.maintenance.catalog, ready: make(chan struct{})}
	m.follower = follower{now: n.cfg.Env.Now, read: m.read, waitersMax: joinersMax}
	m.calling = map[shard.NodeID]bool{}
	roster, err := StoredRoster(n.cfg.Engine)
	m.roster.Store(&roster)
	return m, err
}

// StoredRoster returns the roster of a store's replica of the meta shard, or nil.
func StoredRoster(e *storage.Engine) (catalog.Roster, error) {
	v := e.NewView()
	defer v.Close()
	value, _, _, err := v.Get(catalog.RosterKey(), shard.MaxRevision)
	if err != nil {
		return nil, err
	}
	return catalog.DecodeRoster(value)
}

// Members returns the node's part in the list of etcd's members.
func (n *Node) Members() *Members { return n.members }

func (m *Members) start() {
	if m.cfg == nil {
		close(m.ready)
		m.node.queue.Submit(m.callSilent)
		return
	}
	for _, other := range m.Known().Without(m.node.cfg.Identity.Node) {
		if address, err := etcdmember.Address(other.PeerURLs[0]); err == nil {
			m.node.queue.Submit(func() { m.node.findNodes(address) }) // MemberUpdate may have moved all members
		}
	}
	for _, p := range m.cfg.Hints {
		if address, err := etcdmember.Address(p.URLs[0]); err == nil && memberAt(m.Known(), address) == nil {
			m.node.queue.Submit(func() { m.node.findNodes(address) })
		}
	}
	m.node.queue.Submit(m.follow)
	m.node.queue.Submit(m.callSilent)
}

// Known returns the roster as it was last read. The caller must not change it.
func (m *Members) Known() catalog.Roster { return *m.roster.Load() }

// Read returns the roster as it is.
func (m *Members) Read(done func(catalog.Roster, error)) {
	m.follower.refresh(func(err error) { done(m.Known(), err) })
}

func (m *Members) read(_ time.Duration, done func(error)) {
	m.catalog.ReadRoster(func(r catalog.Roster, err error) {
		if err == nil {
			m.roster.Store(&r)
		}
		done(err)
	})
}

// Ready returns a channel that is closed once the cluster serves and lists this start of the member. Unless it was
// added as a learner, every shard has its voters then.
func (m *Members) Ready() <-chan struct{} { return m.ready }

func (m *Members) isReady() bool {
	select {
	case <-m.ready:
		return true
	default:
		return false
	}
}

// Check returns an error while the node is a learner, or waits for its votes.
func (m *Members) Check() error {
	switch self := m.Known().Find(m.node.cfg.Identity.Node); {
	case m.cfg == nil:
	case self != nil && self.IsLearner():
		return errors.New("this member is a learner; `etcdctl member promote` gives it votes")
	case self == nil && m.Known() == nil && m.isReady(): // the cluster has no roster
	case self != nil && self.Role == catalog.Joining && m.node.founding.Err() == nil:
		return m.node.catchUp.withStall(errAwaitsVotes)
	case self == nil || self.Role == catalog.Joining:
		return errAwaitsVotes
	}
	return nil
}

// follow reads the roster and brings the node's own entry up to date, again and again.
func (m *Members) follow() {
	n, version := m.node, m.node.metaVersion()
	if !n.maintenance.registered || (version != 0 && version == m.version) {
		m.followLater()
		return
	}
	m.Read(func(r catalog.Roster, err error) {
		n.queue.Submit(func() {
			self := r.Find(n.cfg.Identity.Node)
			if err == nil {
				m.logMembership(r, self)
			}
			switch {
			case err != nil:
				m.followLater()
			case m.hasOtherEtcdData(self):
				n.cfg.Stop(errOtherEtcdData)
			case r != nil && self == nil:
				m.findOutWhyUnlisted()
			case r != nil && !m.isPublished(self):
				m.publish(false)
			case m.isReady():
				m.version = version
				m.followLater()
			case n.founding.Err() == nil && !r.IsTakingOver() && (r == nil || self.Role != catalog.Joining):
				close(m.ready)
				m.followLater()
			default:
				m.followLater()
			}
		})
	})
}

// logMembership logs etcd's sentence for a connection, once a majority has confirmed that the node stays a member.
// Bitnami's image takes it for proof of that, because etcd refuses a removed member's connections. Here they are
// admitted: the node learns of its removal through them.
func (m *Members) logMembership(r catalog.Roster, self *catalog.Member) {
	stays := r == nil || (self != nil && !self.Leaving)
	if stays && len(r) != 1 && !m.logged {
		m.logged = true
		m.node.log.Info("established TCP streaming connection with remote peer")
	}
}

func (m *Members) followLater() {
	if m.isReady() {
		m.node.periodically(rosterInterval, m.follow)
		return
	}
	m.reads++
	m.node.after(rosterBackoff.Pause(m.reads/4), m.follow)
}

// findOutWhyUnlisted ends the process if the node was removed. Otherwise a recovery of the meta shard has lost its
// entry, and it adds itself again.
func (m *Members) findOutWhyUnlisted() {
	askedAt := m.node.cfg.Env.Now()
	m.catalog.ListNodes(func(nodes []router.NodeRecord, err error) {
		if err != nil {
			m.followLater()
		} else if m.node.applyNodeRecords(askedAt, nodes) {
			m.publish(true)
		}
	})
}

func (m *Members) isPublished(self *catalog.Member) bool {
	return self.Started && self.Name == m.cfg.Name && self.Address == m.node.cfg.Advertise &&
		slices.Equal(self.ClientURLs, m.cfg.ClientURLs) &&
		self.ClusterTokenDigest == etcdmember.TokenDigest(m.cfg.LatestToken)
}

func (m *Members) publish(add bool) {
	id := m.node.cfg.Identity.Node
	m.change(func(r catalog.Roster) (catalog.Roster, error) {
		if add && r.Find(id) == nil {
			r = append(r, catalog.Member{ID: id, Role: catalog.Joining, Token: m.node.maintenance.record.StartNonce | 1,
				Address: m.node.cfg.Advertise, PeerURLs: m.cfg.PeerURLs})
		}
		if self := r.Find(id); self != nil {
			self.Started, self.Name, self.ClientURLs = true, m.cfg.Name, m.cfg.ClientURLs
			self.Address = m.node.cfg.Advertise
			self.ClusterTokenDigest = etcdmember.TokenDigest(m.cfg.LatestToken)
		}
		return r, nil
	}, func(catalog.Roster, error) { m.followLater() })
}

// change is Catalog.ChangeRoster, and spares the caller the wait for the driver's next look.
func (m *Members) change(edit func(catalog.Roster) (catalog.Roster, error), done func(catalog.Roster, error)) {
	n := m.node
	m.catalog.ChangeRoster(edit, func(r catalog.Roster, err error) {
		if leader, _ := n.MetaLeader(); err == nil && leader != 0 {
			query := ReportQuery{LeadingOnly: true, Shards: []shard.ID{shard.MetaID}, OperatorActed: true}
			n.askForReports(map[shard.NodeID]string{leader: n.Address(leader)}, query, within(reportTimeout),
				func(shard.NodeID, *pb.NodeReportResponse, error) {}, func() {})
		}
		done(r, err)
	})
}

// replicas returns the value of the setting placement.replicas, or else what the roster asks for; 0: neither exists.
func (m *Members) replicas() int {
	if setting := m.node.maintenance.settings.replicas.Load(); setting != 0 {
		return int(setting)
	}
	return m.Known().Replicas()
}
