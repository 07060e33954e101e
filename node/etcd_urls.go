package node

// A node with a port for etcd's clients tells them the URLs of all such ports, and they replace their endpoints with that list. A short
// list would bind them to few nodes, so the node keeps the last one for times in which the meta shard does not answer.
//
// The source is the meta shard. A node without such a port does none of this.

import (
	"maps"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// etcdURLsPatience is how long after the start of a refresh its callers are answered, whether it has ended or not.
const etcdURLsPatience = 500 * time.Millisecond

// etcdURLs is the node's copy of the URLs of all nodes.
type etcdURLs struct {
	follower follower

	mu      sync.Mutex
	byNode  map[shard.NodeID][]string
	askedAt time.Duration // when the read of byNode began
}

func (u *etcdURLs) init(n *Node) {
	read := func(_ time.Duration, done func(error)) { n.ReadEtcdURLs(done) }
	u.follower = follower{now: n.cfg.Env.Now, read: read, waitersMax: joinersMax}
	u.byNode = map[shard.NodeID][]string{}
}

// followEtcdURLs begins when the node has registered.
func (n *Node) followEtcdURLs() {
	if len(n.cfg.EtcdURLs) > 0 {
		n.recordEtcdURLs()
		n.refreshEtcdURLsPeriodically()
	}
}

// recordEtcdURLs writes the node's record as soon as the meta shard answers.
func (n *Node) recordEtcdURLs() {
	record := catalog.EtcdURLsRecord{Node: n.cfg.Identity.Node, Incarnation: n.cfg.Identity.Incarnation, URLs: n.cfg.EtcdURLs}
	n.maintenance.catalog.RecordEtcdURLs(record, func(err error) {
		if err != nil {
			n.log.Warn("failed to publish the client URLs of this node; retrying", "err", err)
			n.after(registerBackoff, n.recordEtcdURLs)
		}
	})
}

func (n *Node) refreshEtcdURLsPeriodically() {
	n.listEtcdURLs(n.maintenance.polls, func(error) {
		n.periodically(addressesInterval, n.refreshEtcdURLsPeriodically)
	})
}

// EtcdURLs returns the last known URLs of each node's port for etcd's clients. The caller must not change the slices.
func (n *Node) EtcdURLs() map[shard.NodeID][]string {
	n.etcdURLs.mu.Lock()
	defer n.etcdURLs.mu.Unlock()
	urls := map[shard.NodeID][]string{}
	maps.Copy(urls, n.etcdURLs.byNode)
	urls[n.cfg.Identity.Node] = n.cfg.EtcdURLs // its record may not be written yet
	return urls
}

// RefreshEtcdURLs is ReadEtcdURLs for a caller that takes an old list rather than an error or a long wait.
func (n *Node) RefreshEtcdURLs(done func()) {
	done = sync.OnceFunc(done)
	age := n.etcdURLs.follower.join(func(error) { done() })
	if age >= etcdURLsPatience {
		done()
		return
	}
	n.after(etcdURLsPatience-age, done)
}

// ReadEtcdURLs brings EtcdURLs up to date, and calls done once.
func (n *Node) ReadEtcdURLs(done func(error)) {
	n.listEtcdURLs(n.maintenance.catalog, done)
}

func (n *Node) listEtcdURLs(reader *catalog.Catalog, done func(error)) {
	u, askedAt := &n.etcdURLs, n.cfg.Env.Now()
	reader.ListEtcdURLs(func(urls map[shard.NodeID][]string, err error) {
		u.mu.Lock()
		if err == nil && askedAt >= u.askedAt {
			u.byNode, u.askedAt = urls, askedAt
		}
		u.mu.Unlock()
		done(err)
	})
}
