package node

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	registerBackoff     = time.Second            // between attempts to register
	admissionPoll       = 50 * time.Millisecond  // between looks whether the node may register
	findInterval        = time.Second            // between questions to the addresses of --join
	addressesInterval   = 5 * time.Second        // between reads of the nodes' records
	supervisionInterval = 500 * time.Millisecond // between checks of who leads the meta shard
	closeInterval       = 500 * time.Millisecond // between ticks of the tracker of closed revisions
)

// maintenance is what a node does by itself, periodically, on its own queue: it registers
// with the cluster, keeps its address book up to date, follows the settings and the cluster version, starts or stops
// placement, and measures how fast other nodes answer.
type maintenance struct {
	catalog  *catalog.Catalog
	polls    *catalog.Catalog // see poller
	settings *settings
	record   router.NodeRecord
	// registered belongs to the node's queue.
	registered bool
	// announced is the version of the address book that clients were told of.
	announced uint64
	// nodeRecords are those of all nodes, as they were last read; nil: not since the start.
	nodeRecords atomic.Pointer[[]router.NodeRecord]
	// pins are those that renewPins has last read.
	pins atomic.Pointer[pins.Set]

	mu      sync.Mutex
	stopped bool
}

func (n *Node) startMaintenance() {
	n.maintenance.record = router.NodeRecord{
		ID: n.cfg.Identity.Node, Address: n.cfg.Advertise, HTTPAddress: n.cfg.HTTPAddress,
		Incarnation: n.cfg.Identity.Incarnation, StartNonce: n.cfg.Env.Uint64(), Version: n.cfg.Version,
		Locality: n.cfg.Locality,
		Joins:    len(n.cfg.Join) > 0 && !n.cfg.InitAlone,
	}
	n.nonce.Store(n.maintenance.record.StartNonce)
	n.queue.Submit(n.startFollowingVersion)
	n.policy.start()
	n.founding.start()
	n.members.start()
	for _, address := range n.cfg.Join {
		n.queue.Submit(func() { n.findNodes(address) })
	}
	n.queue.Submit(n.supervisePlacement)
	n.queue.Submit(n.quotas.start)
	n.queue.Submit(n.probeNodes)
	n.queue.Submit(n.maintenance.settings.refresh)
	n.queue.Submit(n.disks.check)
	n.queue.Submit(n.catchUp.step)
	n.queue.Submit(n.closeReplicas)
	n.handOverQueue.Submit(n.leaveLeadersIfStalled)
	n.handOverQueue.Submit(n.watchStanding)
	n.queue.Submit(n.measureProcessors)
}

// reader returns the catalog for a periodic read. That is a poll if the node has read the same before.
func (m *maintenance) reader(readBefore bool) *catalog.Catalog {
	if readBefore {
		return m.polls
	}
	return m.catalog
}

func (n *Node) stopMaintenance() {
	n.maintenance.mu.Lock()
	defer n.maintenance.mu.Unlock()
	n.maintenance.stopped = true
}

// after runs a step after a delay, unless the node is closed by then.
func (n *Node) after(d time.Duration, step func()) { n.afterOn(n.queue, d, step) }

// afterOn is after for another queue than the node's.
func (n *Node) afterOn(queue env.Queue, d time.Duration, step func()) {
	n.maintenance.mu.Lock()
	defer n.maintenance.mu.Unlock()
	if !n.maintenance.stopped {
		n.cfg.Env.AfterFunc(d, queue, step)
	}
}

// periodically runs a step when the clock next shows a multiple of interval, so that all periodic work wakes
// an idle node at the same moments.
func (n *Node) periodically(interval time.Duration, step func()) {
	n.after(env.UntilNext(n.cfg.Env, interval), step)
}

func (n *Node) closeReplicas() {
	n.store.ClosedRevisions().Tick()
	n.periodically(closeInterval, n.closeReplicas)
}

const notRegistered = "failed to register this node with the cluster; retrying"

// register writes the record of this incarnation. It repeats that until the meta shard
// answers. A refusal ends the process: either another process runs on a copy of this
// store, and two nodes with one identity would vote twice, or the node was decommissioned.
func (n *Node) register() {
	if !n.mayRegister() {
		n.after(admissionPoll, n.register)
		return
	}
	n.maintenance.catalog.RegisterNode(n.maintenance.record, func(err error) {
		switch {
		case err == nil:
			n.log.Info("registered with the cluster", "node", n.cfg.Identity.Node, "incarnation", n.cfg.Identity.Incarnation)
			n.queue.Submit(func() { n.maintenance.registered = true })
			n.queue.Submit(n.refreshAddresses)
			n.addClusterEvent(catalog.ClusterEvent{Kind: catalog.EventStarted, Node: n.cfg.Identity.Node,
				Incarnation: n.cfg.Identity.Incarnation})
			n.policy.registered()
			n.followEtcdURLs()
		case errors.Is(err, catalog.ErrStoreInUse):
			n.queue.Submit(func() { n.condemn(err) })
		case errors.Is(err, catalog.ErrRemoved):
			n.members.stopRemoved()
		default:
			n.log.Warn(notRegistered, "err", err)
			n.after(registerBackoff, n.register)
		}
	})
}

// mayRegister reports whether this start may replace the node's record. A copy of a running node's store must not,
// and only other nodes' transports can tell. So a restarted node waits until one of them has admitted it. It
// does not wait if it leads the meta shard, perhaps as the only node that is left, or if the others admit it
// only after it has registered and raised the cluster version.
func (n *Node) mayRegister() bool {
	if n.cfg.Identity.Incarnation == 1 || n.versions.ahead || n.cfg.Transport.Stats().Connects > 0 {
		return true
	}
	meta, here := n.store.Replica(shard.MetaID)
	return here && meta.Leadership().Leading
}

// findNodes asks an address of --join where the nodes of the cluster are, until this node has
// registered. All addresses in the store may be old: if every node has moved, the nodes find each
// other only through --join.
func (n *Node) findNodes(address string) {
	if n.maintenance.registered {
		return
	}
	n.cfg.Peers.Introduce(address, join.IntroduceTimeout, func(said join.Introduction, err error) {
		if err == nil && said.Cluster == n.cfg.Identity.Cluster {
			n.learn(said.Nodes)
		}
		n.after(findInterval, func() { n.findNodes(address) })
	})
}

// refreshAddresses keeps the address book up to date with the nodes' records.
func (n *Node) refreshAddresses() {
	askedAt := n.cfg.Env.Now()
	n.maintenance.reader(n.maintenance.nodeRecords.Load() != nil).ListNodes(func(nodes []router.NodeRecord, err error) {
		if err == nil && !n.applyNodeRecords(askedAt, nodes) {
			return
		}
		n.announceAddresses()
		n.periodically(addressesInterval, n.refreshAddresses)
	})
}

// applyNodeRecords updates the address book and this node's standing from the nodes' records,
// whose read began at askedAt. It returns false if this node was decommissioned. The process ends
// then: the node holds no replica any more.
func (n *Node) applyNodeRecords(askedAt time.Duration, nodes []router.NodeRecord) bool {
	addresses := make(map[shard.NodeID]storage.NodeAddress, len(nodes))
	var removed []shard.NodeID
	own := slices.IndexFunc(nodes, func(r router.NodeRecord) bool { return r.ID == n.cfg.Identity.Node })
	if own >= 0 {
		n.learnStanding(askedAt, &nodes[own])
	}
	for _, record := range nodes {
		switch {
		case record.State != shard.Removed:
			addresses[record.ID] = storage.NodeAddress{Address: record.Address, Incarnation: record.Incarnation}
		case record.ID == n.cfg.Identity.Node:
			n.members.stopRemoved()
			return false
		default:
			removed = append(removed, record.ID)
		}
	}
	n.maintenance.nodeRecords.Store(&nodes)
	n.learn(addresses)
	n.paths.LearnLocalities(nodes)
	if err := n.addresses.Forget(removed); err != nil {
		n.log.Error("failed to save peer addresses", "err", err)
	}
	return true
}

// announceAddresses tells clients of changes to the address book.
func (n *Node) announceAddresses() {
	if version := n.addresses.Version(); version != n.maintenance.announced {
		n.maintenance.announced = version
		n.store.NotifyStreams()
	}
}

// Catalog returns the access to the meta shard's records.
func (n *Node) Catalog() *catalog.Catalog { return n.maintenance.catalog }

func sortedNodes[V any](m map[shard.NodeID]V) []shard.NodeID { return slices.Sorted(maps.Keys(m)) }

// probeNodes probes all other nodes, chooses the paths to them, saves the marks of their stores, and repeats that.
func (n *Node) probeNodes() {
	others := slices.DeleteFunc(n.addresses.Nodes(), func(id shard.NodeID) bool { return id == n.cfg.Identity.Node })
	n.paths.Update(others, n.addresses.Lookup, n.prober)
	n.prober.Synced(n.cfg.Engine.WALSyncs())
	n.prober.Probe(others)
	n.roundTrip.Set(n.prober.Farthest())
	quorumSync := n.prober.QuorumSync()
	n.overload.SetSyncTime(quorumSync)
	n.store.LocalValues().NoteSyncs(n.prober.RecentSync(), quorumSync)
	n.saveMarks()
	n.periodically(placement.ProbeInterval, n.probeNodes)
}
