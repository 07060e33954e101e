package sim

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// Scenario brings about an interleaving that random faults reach too rarely. Its steps run while
// the clients work. Then everything is healed and checked as in every run.
type Scenario struct{ run *run }

// pollInterval is the time between two evaluations of a condition.
const pollInterval = time.Millisecond

// Every runs step at random intervals of up to 2*d.
func (s *Scenario) Every(d time.Duration, step func()) {
	s.After(s.run.loop.between(d/10, 2*d), func() {
		step()
		s.Every(d, step)
	})
}

// After runs step after d.
func (s *Scenario) After(d time.Duration, step func()) {
	s.run.loop.After(d, "scenario", func() {
		if !s.run.nemesis.stopped {
			step()
		}
	})
}

// When runs step as soon as about returns true.
func (s *Scenario) When(about func() bool, step func()) {
	s.After(pollInterval, func() {
		if about() {
			step()
			return
		}
		s.When(about, step)
	})
}

// Leader returns the leader of a shard that a majority of the nodes follows, or nil.
func (s *Scenario) Leader(id shard.ID) *Node {
	leaders := make(map[shard.ReplicaID]int)
	for _, n := range s.run.cluster.nodes {
		if r, here := s.replica(n, id); here {
			leaders[r.Leadership().Leader]++
		}
	}
	for _, n := range s.run.cluster.nodes {
		if r, here := s.replica(n, id); here && r.Leadership().Leading && 2*leaders[r.Self()] > len(s.run.cluster.nodes) {
			return n
		}
	}
	return nil
}

func (s *Scenario) replica(n *Node, id shard.ID) (*replica.Replica, bool) {
	if !n.Serving() {
		return nil, false
	}
	r, here := n.store().Replica(id)
	return r, here
}

// TransferLeader transfers the leadership of a shard to a node.
func (s *Scenario) TransferLeader(id shard.ID, target *Node) {
	source := s.Leader(id)
	if source == nil || source == target {
		return
	}
	a, _ := s.replica(source, id)
	if b, here := s.replica(target, id); here {
		s.event("transfer shard %d from %s to %s", id, source.Name, target.Name)
		a.Group().TransferLeader(b.Self(), func(error) {})
	}
}

// Partition blocks both links between two names for d.
func (s *Scenario) Partition(a, b string, d time.Duration) {
	s.run.nemesis.blockFor([]link{{a, b}, {b, a}}, d)
}

// Pause pauses a node's process for d.
func (s *Scenario) Pause(n *Node, d time.Duration) {
	if n.Up() {
		s.event("pause %s for %v", n.Name, d)
		n.env.Pause(s.run.loop.now + d)
	}
}

// pauseSlice is how long PauseIsolated pauses a process at a time. A longer pause could not be
// ended early.
const pauseSlice = 2 * time.Millisecond

// PauseIsolated pauses a node's process and blocks its links until release is called. After
// release the raw client reaches the node first, then the process continues, and then the other
// links open.
func (s *Scenario) PauseIsolated(n *Node) (release func()) {
	s.event("hold %s", n.Name)
	env, net, held := n.env, s.run.cluster.net, true
	others := []string{rawClientName}
	for _, o := range s.run.cluster.nodes {
		if o != n {
			others = append(others, o.Name)
		}
	}
	for _, k := range s.run.workload.clients {
		others = append(others, k.env.name)
	}
	for _, o := range others {
		net.Block(o, n.Name)
		net.Block(n.Name, o)
	}
	open := func(o string) {
		net.Unblock(o, n.Name)
		net.Unblock(n.Name, o)
	}
	var on func()
	on = func() {
		if held {
			env.Pause(s.run.loop.now + pauseSlice)
			s.After(pauseSlice/2, on)
		}
	}
	on()
	return func() {
		s.event("release %s", n.Name)
		held = false
		env.Pause(s.run.loop.now + pauseSlice)
		open(rawClientName)
		s.After(2*pauseSlice, func() {
			for _, o := range others {
				open(o)
			}
		})
	}
}

// StallStream holds back the frames in flight on a client's stream for d, and breaks the stream
// for the client. It reports whether there was such a stream.
func (s *Scenario) StallStream(d time.Duration) bool {
	net := s.run.cluster.net
	for _, c := range net.liveStreams() {
		if c.trusted || c.server == nil || len(c.toServer.frames) == 0 {
			continue
		}
		s.event("hold back frames from %s to %s for %v", c.clientName, c.server.node.Name, d)
		c.toServer.heldUntil = s.run.loop.now + d
		c.env.after(0, "break", func() { c.disconnect(errReset) })
		return true
	}
	return false
}

func (s *Scenario) event(format string, args ...any) {
	s.run.trace.Event(s.run.loop.now, "scenario", format, args...)
}

// otherNode returns a random node that is not excluded.
func (s *Scenario) otherNode(not ...*Node) *Node {
	var others []*Node
	for _, n := range s.run.cluster.nodes {
		if !slices.Contains(not, n) {
			others = append(others, n)
		}
	}
	return others[s.run.loop.rand.IntN(len(others))]
}
