package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// Every node follows the meta shard's record of the cluster version; finalize.go says who writes it.
// When the record's minimum is above the node's own, the node
//
//  1. raises its store, so that no older binary opens it again,
//  2. ends the connections and streams of older nodes, and
//  3. only then reports the new minimum. Otherwise it could go back after its report.
//
// When the active version is above its own, it stores that, and opens its gate.
//
// A node ends if its binary is too old for the record, or if the record lists it as raised and its store is
// not. A registered node whose versions are above the record's raises the record. It has them from an earlier
// record, which a recovery of the meta shard has lost, or it has founded the cluster, or its store was migrated. Such a
// record lists no nodes, so it exposes no old store.

// upgradeInterval is the time between two reads of the record while its active version is not the
// binary's newest. Otherwise it is addressesInterval.
const upgradeInterval = time.Second

// versionFollower is the state of a node that follows the cluster version.
type versionFollower struct {
	reported atomic.Pointer[clusterversion.State]

	// These belong to the node's queue.
	registering bool       // the node has begun to register
	ahead       bool       // its store is raised above the record, so other nodes do not connect to it yet
	activation  activation // while the node leads the meta shard

	mu      sync.Mutex
	streams []*nodeStream // of nodes whose binaries are older than this one
}

// nodeStream is a stream of operations from another node.
type nodeStream struct {
	newest clusterversion.Version
	end    func(error)
}

// ClusterVersions returns the versions that the node reports.
func (n *Node) ClusterVersions() clusterversion.State { return *n.versions.reported.Load() }

func (n *Node) gate() *clusterversion.Gate { return n.cfg.Engine.Gate() }

// startFollowingVersion also lets the node register. A store that may be an image from before a
// finalization must not replace the node's record, so it waits for the first read.
func (n *Node) startFollowingVersion() {
	if s := n.gate().State(); s.Minimum == s.Newest {
		n.registerOnce()
	}
	n.followVersion()
}

func (n *Node) registerOnce() {
	if !n.versions.registering {
		n.versions.registering = true
		n.register()
	}
}

// followVersion reads the record and acts on it, again and again. One round runs at a time.
func (n *Node) followVersion() {
	own := n.gate().State()
	if !n.maintenance.registered {
		own = clusterversion.Initial // a store that the cluster refuses must not finalize it
	}
	reader := n.maintenance.reader(n.maintenance.registered)
	reader.RaiseClusterVersion(catalog.VersionRecord{Minimum: own.Minimum, Active: own.Active}, func(record catalog.VersionRecord, err error) {
		if err != nil {
			if !n.versions.registering {
				n.log.Warn(notRegistered, "err", err)
			}
			n.after(upgradeInterval, n.followVersion)
			return
		}
		if err := n.checkVersionRecord(&record); err != nil {
			n.cfg.Stop(fmt.Errorf("node %d: %w", n.cfg.Identity.Node, err))
			return
		}
		n.versions.ahead = n.gate().State().Minimum > record.Minimum
		n.registerOnce()
		n.raiseTo(&record, func() { n.activate(&record, func() { n.followVersionLater(record.Active) }) })
	})
}

func (n *Node) followVersionLater(active clusterversion.Version) {
	if active < n.gate().State().Newest {
		n.periodically(upgradeInterval, n.followVersion)
		return
	}
	n.periodically(addressesInterval, n.followVersion)
}

// clusterVersion reads the cluster's minimum and active version: those of the record, or this node's if the
// record lags behind them.
func (n *Node) clusterVersion(done func(clusterversion.State, error)) {
	n.maintenance.catalog.ClusterVersion(func(record catalog.VersionRecord, err error) {
		s := n.gate().State()
		s.Minimum, s.Active = max(s.Minimum, record.Minimum), max(s.Active, record.Active)
		done(s, err)
	})
}

// checkVersionRecord returns why this node cannot be part of a cluster with the given record.
func (n *Node) checkVersionRecord(record *catalog.VersionRecord) error {
	own := n.gate().State()
	switch {
	case own.Newest < record.Minimum:
		return &clusterversion.TooOldError{Newest: own.Newest, Minimum: record.Minimum}
	case own.Minimum < record.Active && slices.Contains(record.Raised, n.cfg.Identity.Node):
		return &clusterversion.OldStoreError{Minimum: own.Minimum, Active: record.Active}
	}
	return nil
}

// raiseTo gives the node the record's versions, and then runs next as a step of the node's queue.
func (n *Node) raiseTo(record *catalog.VersionRecord, next func()) {
	own := n.gate().State()
	if record.Minimum <= own.Minimum && record.Active <= own.Active {
		next()
		return
	}
	report := func() {
		n.refuseOlder() // those with old stores
		raised := n.gate().State()
		n.versions.reported.Store(&raised)
		n.log.Info("raised the cluster version", "minimum", raised.Minimum, "active", raised.Active)
		next()
	}
	err := n.cfg.Engine.RaiseMinimum(record.Minimum)
	if err == nil {
		n.refuseOlder() // before the gate opens: after a recovery both versions rise at once
		err = n.cfg.Engine.RaiseActive(record.Active, func() { n.queue.Submit(report) })
	}
	if err != nil {
		n.log.Error("failed to finalize the upgrade on this node; retrying", "err", err)
		n.after(upgradeInterval, n.followVersion)
	}
}

// refuseOlder ends all that nodes have open which the gate does not admit any more.
func (n *Node) refuseOlder() {
	n.cfg.Transport.RefuseOlder()
	own := n.gate().State()
	n.versions.mu.Lock()
	streams := slices.Clone(n.versions.streams)
	n.versions.mu.Unlock()
	for _, s := range streams {
		if err := own.CheckBinary(s.newest); err != nil {
			s.end(denied(err))
		}
	}
}

// AdmitNodeStream checks a stream of operations from a node whose binary has the given newest version.
// It returns a shard.DeniedError if that is too old. If it becomes too old later, end is called with such an
// error, from a step and perhaps several times. The caller calls release when the stream has ended.
func (n *Node) AdmitNodeStream(newest clusterversion.Version, end func(error)) (release func(), err error) {
	v, s := &n.versions, &nodeStream{newest, end}
	v.mu.Lock() // before the gate is read: a stream that refuseOlder misses has seen the raised gate
	defer v.mu.Unlock()
	own := n.gate().State()
	if err := own.CheckBinary(newest); err != nil {
		return nil, denied(err)
	}
	if newest < own.Newest {
		v.streams = append(v.streams, s)
	}
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.streams = slices.DeleteFunc(v.streams, func(other *nodeStream) bool { return other == s })
	}, nil
}

// denied returns a refusal as an error that nodes of every version decode, and take as final.
func denied(refusal error) error { return &shard.DeniedError{Reason: refusal.Error()} }
