package node

import (
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// paths tells package links what this node knows of the others, and reports the links that are broken.
type paths struct {
	chooser    *links.Chooser // nil: all paths are direct
	localities atomic.Pointer[map[shard.NodeID]shard.Locality]
}

func (p *paths) init(cfg *Config, queue env.Queue) {
	p.learnLocalities(nil)
	if cfg.Links != nil {
		p.chooser = links.NewChooser(links.Config{Node: cfg.Identity.Node, Locality: cfg.Locality, Env: cfg.Env, Queue: queue,
			Dialer: cfg.Links, Logger: cfg.Logger})
	}
}

func (p *paths) learnLocalities(nodes []router.NodeRecord) {
	localities := make(map[shard.NodeID]shard.Locality, len(nodes))
	for _, record := range nodes {
		localities[record.ID] = record.Locality
	}
	p.localities.Store(&localities)
}

// update is called before each probe of the other nodes.
func (p *paths) update(others []shard.NodeID, addresses *AddressBook, probes *prober) {
	if p.chooser == nil {
		return
	}
	peers, localities := make([]links.Peer, len(others)), *p.localities.Load()
	for i, id := range others {
		peers[i] = links.Peer{Node: id, Address: addresses.Lookup(id), Locality: localities[id], Silent: probes.silent(id)}
	}
	p.chooser.Update(peers)
}

func (p *paths) broken() []links.Broken {
	if p.chooser == nil {
		return nil
	}
	return p.chooser.Broken()
}

// relayed returns the number of nodes that are reached through a relay.
func (p *paths) relayed() (count int) {
	for _, link := range p.broken() {
		if link.Relay != 0 {
			count++
		}
	}
	return count
}

func (p *paths) detours() uint64 {
	if p.chooser == nil {
		return 0
	}
	return p.chooser.Detours()
}

func (p *paths) describe(now time.Duration) (described []*pb.BrokenLink) {
	for _, link := range p.broken() {
		described = append(described, &pb.BrokenLink{Node: uint64(link.Node), Relay: uint64(link.Relay),
			Seconds: uint64(max(0, now-link.Since).Seconds())})
	}
	return described
}
