package sim

import "time"

// digestCheckInterval is the mean time between two digest checks. Operators run the same check on
// a live cluster.
const digestCheckInterval = 250 * time.Millisecond

// runDigestChecks compares the replicas of a random shard at random intervals. No check may find
// a difference.
func (c *Cluster) runDigestChecks() {
	c.loop.After(c.loop.between(digestCheckInterval/10, 2*digestCheckInterval), "check", func() {
		d := c.randomShard()
		for n := range c.servingNodes {
			if r, here := n.store().Replica(d.ID); here && r.Leadership().Leading && !c.digestsPaused {
				n.store().CheckConsistency(d.ID, func(uint64, error) {})
			}
		}
		c.checkDigests()
		c.runDigestChecks()
	})
}

// checkDigests fails the run if a replica reports that it differs from its leader.
func (c *Cluster) checkDigests() {
	for n := range c.servingNodes {
		for _, r := range n.store().Replicas() {
			if r.Differs() {
				s, _ := r.State()
				c.checker.Fail("%s finds that its replica of shard %d differs from its leader's: %+v", n.Name, s.Descriptor.ID, r.LastCheck())
			}
		}
	}
}

// replicasCompared returns how many comparisons with a leader found a replica equal, over all
// incarnations of all nodes.
func (c *Cluster) replicasCompared() uint64 {
	n := c.comparedBeforeCrashes
	for node := range c.servingNodes {
		n += node.store().Stats().ChecksSame
	}
	return n
}
