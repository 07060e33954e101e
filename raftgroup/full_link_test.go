package raftgroup

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/shard"
)

// fullLink is a transport whose queue can stand still. Urgent messages pass it.
type fullLink struct {
	Transport
	full   bool
	queued []func()
}

func (l *fullLink) Send(node shard.NodeID, size int, encode func([]byte) []byte) bool {
	if !l.full {
		return l.Transport.Send(node, size, encode)
	}
	frame := encode(nil)
	l.queued = append(l.queued, func() { l.Transport.Send(node, size, appendTo(frame)) })
	return true
}

// fullLinks is a cluster whose links are all full.
type fullLinks struct {
	*callingCluster
	links     []*fullLink
	datagrams []byte // the kinds of those that have arrived
}

func startWithFullLinks(t *testing.T, seed uint64) (c *fullLinks, leader, follower *testNode) {
	c = &fullLinks{callingCluster: newCallingCluster(t, seed, 3)}
	configure := c.config
	c.config = func(cfg *Config) {
		configure(cfg)
		link := &fullLink{Transport: cfg.Transport}
		cfg.Transport, c.links = link, append(c.links, link)
		cfg.OnDatagram = func(_ shard.NodeID, datagram []byte) { c.datagrams = append(c.datagrams, datagram[0]) }
	}
	leader, follower, _ = c.startSettled()
	for _, l := range c.links {
		l.full = true
	}
	return c, leader, follower
}

// drain sends what waits, unless it is lost, and lets all later messages pass.
func (c *fullLinks) drain(lost bool) {
	for _, l := range c.links {
		if !lost {
			for _, send := range l.queued {
				send()
			}
		}
		l.full, l.queued = false, nil
	}
}

func TestFullLinkCausesNoElection(t *testing.T) {
	for _, lost := range []bool{false, true} {
		c, l, _ := startWithFullLinks(t, 520)
		term, elections := l.group(5).Term(), c.elections()
		write := l.propose(5, "k=w")
		c.runFor(4 * time.Second)
		c.drain(lost)
		if !c.within(time.Second, write.done) || write.err != nil {
			t.Errorf("the queue is lost: %v; the write is done: %v, %v", lost, write.done(), write.err)
		}
		if c.leader(5) != l || l.group(5).Term() != term || c.elections() != elections {
			t.Errorf("the queue is lost: %v; the leader has lost its term", lost)
		}
	}
}

func TestUnansweredLeaderStepsDownInTheEnd(t *testing.T) {
	c, l, _ := startWithFullLinks(t, 521)
	cfg := &l.host.cfg
	electionTimeout := time.Duration(cfg.ElectionTicks) * cfg.Tick
	l.propose(5, "k=w")
	stepsDown := func() bool { return !l.machine(5).leadership.Leading }
	if c.within(unansweredTimeoutsMax*electionTimeout, stepsDown) {
		t.Fatal("the leader has not waited")
	}
	if !c.within(3*electionTimeout, stepsDown) {
		t.Error("the leader waits forever")
	}
}

func TestReadIsConfirmedOverAFullLink(t *testing.T) {
	c, l, _ := startWithFullLinks(t, 522)
	calls := l.host.rollCalls.Calls()
	read := l.read(5, "k")
	if !c.within(50*time.Millisecond, read.done) || read.err != nil || l.host.rollCalls.Calls() == calls {
		t.Errorf("done: %v, %v, after %d roll calls", read.done(), read.err, l.host.rollCalls.Calls()-calls)
	}
}

func TestOnlyProbesOvertakeMessages(t *testing.T) {
	c, l, follower := startWithFullLinks(t, 523)
	for kind := range 256 {
		l.host.SendDatagram(follower.id, []byte{byte(kind)})
	}
	c.runFor(50 * time.Millisecond)
	slices.Sort(c.datagrams)
	if want := []byte{linkprobe.KindProbe, linkprobe.KindAnswer}; !slices.Equal(c.datagrams, want) {
		t.Errorf("datagrams of kinds %d have arrived, want %d", c.datagrams, want)
	}
}
