package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// These bounds are promised in docs/guarantees.md.
const (
	// outageMax bounds the outage when a link or a node fails, slowOutageMax when a node is only slow, and
	// lossyOutageMax when it loses packets.
	outageMax, slowOutageMax, lossyOutageMax = 5 * time.Second, 10 * time.Second, 15 * time.Second
	// These are for a node that hears nobody, and one whose answers come late. They are as tight as it takes to notice
	// that its leaders do not step down, or that it does not resign.
	deafPromptAfter, lateOutageMax = 3 * time.Second, 7 * time.Second
	// promptMax bounds the time of every call, once the cluster has adapted to a fault.
	promptMax = time.Second
	// leaseGrace is what a new leader of the meta shard leaves every lease.
	leaseGrace = 2 * time.Second

	probeInterval = 500 * time.Millisecond
	expiryCall    = "expiry of a lease"
)

// serviceFigures are the worst that probes have seen.
type serviceFigures struct {
	outage    time.Duration // without a success of one call on one node
	lateUntil time.Duration // from the fault to the last call that was not prompt
}

// promise is what the nodes that must serve do while a fault lasts.
type promise struct {
	outage time.Duration // the longest time between two successes of each call on each node
	// promptAfter is the time after the fault from which on every call succeeds within promptMax; 0: there is none.
	promptAfter time.Duration
}

// serviceCheck is what the probes of one run share.
type serviceCheck struct {
	*Script
	figures *serviceFigures
	faultAt time.Duration // notYet before the fault
	promise
	ended bool
}

// serviceProbe calls one node through its own router, as for a client of etcd. It puts a key of each shard, lists all keys, gets
// the events of all shards, revokes leases, lets others expire, and keeps one alive.
type serviceProbe struct {
	*workloadClient
	check    *serviceCheck
	servedAt map[string]time.Duration // by call
	events   *watcher
	awaited  map[string]func() // by eventName
	renewed  shard.LeaseID     // 0 until it is granted
	rounds   int
}

func (c *serviceCheck) newProbe(n *Node) *serviceProbe {
	w := c.run.workload
	w.clientsMade++
	p := &serviceProbe{check: c, servedAt: make(map[string]time.Duration), awaited: make(map[string]func()),
		workloadClient: &workloadClient{workload: w, id: w.clientsMade, env: n.env, core: n.node.Router(), timeoutMax: outageMax}}
	p.events = p.watch(router.WatchOptions{Span: shard.UserSpan(), After: w.observed.newestRevision()}, func() {})
	p.events.onEvents = p.received
	p.grantLease(outageMax, func(id shard.LeaseID) { p.renewed = id })
	return p
}

// expect begins a call, and returns the function that records its success.
func (p *serviceProbe) expect(call string) (served func()) {
	c, loop := p.check, p.check.run.loop
	began, done := loop.now, false
	if _, known := p.servedAt[call]; !known {
		p.servedAt[call] = began
	}
	bound := promptMax
	if call == expiryCall {
		bound += shard.LeaseTTLMin + leaseGrace
	}
	p.deadline(bound, func() {
		if done {
			return
		}
		since := began - min(max(c.faultAt, c.run.cluster.net.largePackets.addedAt), began)
		c.figures.lateUntil = max(c.figures.lateUntil, since)
		if c.promptAfter > 0 && since >= c.promptAfter {
			c.run.checker.Fail("%s does not serve the %s within %v, %v after the fault", p.env.name, call, bound, since)
		}
	})
	return func() {
		if _, known := p.servedAt[call]; known { // it is not after a rest
			p.checkOutage(call)
		}
		p.servedAt[call], done = loop.now, true
	}
}

// deadline runs a check after d, if the fault lasts that long.
func (p *serviceProbe) deadline(d time.Duration, check func()) {
	p.check.After(d, func() {
		if !p.check.ended {
			check()
		}
	})
}

func (p *serviceProbe) checkOutage(call string) {
	c := p.check
	if c.ended {
		return
	}
	outage := c.run.loop.now - p.servedAt[call]
	if call == expiryCall {
		outage -= leaseGrace // or the TTL, before the first one
	}
	c.figures.outage = max(c.figures.outage, outage)
	if outage > c.outage {
		c.run.checker.Fail("%s has served no %s for %v", p.env.name, call, outage)
	}
}

// call makes each call once, and waits for none.
func (p *serviceProbe) call() {
	for _, call := range slices.Sorted(maps.Keys(p.servedAt)) {
		p.checkOutage(call)
	}
	keys := p.workload.keys[:p.workload.cfg.Keys] // two in each shard
	for i := 1; i < len(keys); i += 2 {
		value := p.workload.value(p.id)
		p.awaited[eventName(keys[i], value)] = p.expect(fmt.Sprint("watch event of key ", i))
		p.put(keys[i], value, 0, p.expect(fmt.Sprint("put of key ", i)))
	}
	listed := p.expect("list")
	p.allocateRevision(outageMax, func(revision shard.Revision) {
		if all := shard.UserSpan(); revision != 0 {
			p.list(shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, Revision: revision}, listed)
		}
	})
	if c := p.check; c.promptAfter > 0 && c.faultAt != notYet {
		p.workload.connectedSince = c.faultAt + max(c.promptAfter, outageMax)
	}
	p.scanStale(shard.UserSpan(), outageMax, func() {})
	p.revokeLease(p.expect("revoke of a lease"))
	p.rounds++
	p.abandonLease(fmt.Appendf(slices.Clone(keys[2*p.rounds%len(keys)]), "/%d/%d", p.id, p.rounds), p.expect(expiryCall))
	if p.renewed != 0 {
		p.renewLease(p.expect("keep-alive"))
	}
}

// rest makes no calls but keep-alives, until the last lease has expired and the user shards sleep.
func (c *serviceCheck) rest(probes []*serviceProbe) {
	probes = slices.DeleteFunc(slices.Clone(probes), func(p *serviceProbe) bool { return p == nil })
	for end := c.run.loop.now + shard.LeaseTTLMin + 1500*time.Millisecond; c.run.loop.now < end; {
		c.Sleep(probeInterval)
		for _, p := range probes {
			p.renewLease(p.expect("keep-alive"))
		}
	}
	for _, p := range probes {
		clear(p.servedAt)
	}
}

// eventName identifies the event of a put, or without a value that of a delete.
func eventName(key []byte, value string) string { return string(key) + "=" + value }

func (p *serviceProbe) received(events []shard.Event) {
	for i := range events {
		name := eventName(events[i].Key, string(events[i].Value))
		if served := p.awaited[name]; served != nil {
			delete(p.awaited, name)
			served()
		}
	}
}

func (p *serviceProbe) put(key []byte, value string, lease shard.LeaseID, served func()) {
	put := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value), Lease: lease}
	o := p.begin(&Op{Kind: shard.KindPut, Value: value}, key)
	p.do(put, router.Options{Timeout: outageMax}, 0, p.onWriteResult(o, func() {
		if o.Revision != 0 {
			served()
		}
	}))
}

func (p *serviceProbe) list(scan shard.Command, served func()) {
	p.scanAtRevision(scan, outageMax, func(page shard.Result, err error) {
		switch {
		case err != nil:
		case page.Resume == nil:
			served()
		default:
			scan.Start = page.Resume
			p.list(scan, served)
		}
	})
}

func (p *serviceProbe) grantLease(ttl time.Duration, granted func(shard.LeaseID)) {
	p.doLease(shard.KindGrant, shard.LeaseRequest{TTL: ttl}, func(lease shard.Lease, err error) {
		if err == nil {
			granted(lease.ID)
		}
	})
}

// revokeLease grants a lease, puts a key with it, and revokes it.
func (p *serviceProbe) revokeLease(served func()) {
	p.grantLease(outageMax, func(id shard.LeaseID) {
		p.put(p.workload.keys[0], p.workload.value(p.id), id, func() {
			p.workload.cluster.checker.writes.leases.revokes[id]++
			p.doLease(shard.KindRevoke, shard.LeaseRequest{ID: id}, func(_ shard.Lease, err error) {
				if err == nil {
					served()
				}
			})
		})
	})
}

// abandonLease puts a new key with a lease that nobody renews. The watch must deliver its delete.
func (p *serviceProbe) abandonLease(key []byte, served func()) {
	p.workload.keys = append(p.workload.keys, key) // lists are checked for it
	deleted := eventName(key, "")
	p.awaited[deleted] = served
	p.grantLease(shard.LeaseTTLMin, func(id shard.LeaseID) {
		p.put(key, p.workload.value(p.id), id, func() {
			expiryMax := shard.LeaseTTLMin + p.check.outage + leaseGrace
			p.deadline(expiryMax, func() {
				if p.awaited[deleted] != nil {
					p.check.run.checker.Fail("%s still has %q after %v, and nobody has renewed its lease", p.env.name, key, expiryMax)
				}
			})
		})
	})
}

// renewLease keeps a lease alive whose TTL is outageMax. It must never end.
func (p *serviceProbe) renewLease(served func()) {
	ck, sent := p.check.run.checker, p.check.run.loop.now
	p.doLease(shard.KindKeepAlive, shard.LeaseRequest{IDs: []shard.LeaseID{p.renewed}}, func(lease shard.Lease, err error) {
		switch {
		case err != nil:
		case lease.TTL == 0:
			ck.Fail("lease %v has ended, though %s renews it", p.renewed, p.env.name)
		default:
			ck.check(ck.writes.leases.keptAlive(p.renewed, sent))
			served()
		}
	})
}
