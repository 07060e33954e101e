package peers

import (
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Paths tells package links what this node knows of the others, and reports the links that are broken. Its methods do
// not block.
type Paths struct {
	chooser    *links.Chooser
	localities atomic.Pointer[map[shard.NodeID]shard.Locality]
}

// NewPaths returns the Paths of a node. All of them are direct at first.
func NewPaths(cfg links.Config) *Paths {
	p := &Paths{chooser: links.NewChooser(cfg)}
	p.LearnLocalities(nil)
	return p
}

// LearnLocalities replaces the localities by those of the records.
func (p *Paths) LearnLocalities(nodes []router.NodeRecord) {
	localities := make(map[shard.NodeID]shard.Locality, len(nodes))
	for _, record := range nodes {
		localities[record.ID] = record.Locality
	}
	p.localities.Store(&localities)
}

// Localities returns what LearnLocalities has last learnt. The caller must not change it.
func (p *Paths) Localities() map[shard.NodeID]shard.Locality { return *p.localities.Load() }

// Update is called before each probe of the other nodes, from the queue of the links.Config.
func (p *Paths) Update(others []shard.NodeID, address func(shard.NodeID) string, probes *Prober) {
	peers, localities := make([]links.Peer, len(others)), p.Localities()
	for i, id := range others {
		peers[i] = links.Peer{Node: id, Address: address(id), Locality: localities[id], Silent: probes.silent(id)}
	}
	p.chooser.Update(peers)
}

// Relayed returns the number of nodes that are reached through a relay.
func (p *Paths) Relayed() (count int) {
	for _, link := range p.chooser.Broken() {
		if link.Relay != 0 {
			count++
		}
	}
	return count
}

// Detours returns links.Chooser.Detours.
func (p *Paths) Detours() uint64 { return p.chooser.Detours() }

// Describe returns the broken links for the node's report.
func (p *Paths) Describe(now time.Duration) (described []*pb.BrokenLink) {
	for _, link := range p.chooser.Broken() {
		described = append(described, &pb.BrokenLink{Node: uint64(link.Node), Relay: uint64(link.Relay),
			Seconds: uint64(max(0, now-link.Since).Seconds())})
	}
	return described
}
