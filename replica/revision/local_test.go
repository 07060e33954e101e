package revision

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// sparingFakeMeta confirms at once what accepts the lease or has an arrival.
type sparingFakeMeta struct {
	*fakeMeta
	needs []rollcall.Need
}

func (m *sparingFakeMeta) ConfirmLeadershipFor(need rollcall.Need, done func(uint64, error)) error {
	if m.needs = append(m.needs, need); need == (rollcall.Need{}) {
		return m.fakeMeta.ConfirmLeadershipFor(need, done)
	}
	done(m.believes.Term, nil)
	return nil
}

// callingClient is the client of a node that makes roll calls. Its oracle has allocated revision 1.
type callingClient struct {
	*Client
	env       *harness
	meta      *sparingFakeMeta
	network   fakeNetwork
	roundTrip retry.RoundTrip
	calls     *rollcall.Caller
	vouchers  int // that it has sent
}

const grantedEpoch = 77

func newCallingClient() *callingClient {
	c := &callingClient{env: &harness{}, meta: &sparingFakeMeta{fakeMeta: &fakeMeta{group: &metaGroup{}}}}
	c.meta.group.elect(c.meta.fakeMeta)
	oracle := NewOracle(OracleConfig{Meta: func() (Meta, bool) { return c.meta, true }, Now: c.env.Now,
		RoleChanges: new(atomic.Uint64)})
	c.calls = rollcall.NewCaller(rollcall.Config{Env: c.env,
		NewestRevision: oracle.Taken, Granted: func(shard.NodeID) uint64 { return grantedEpoch },
		Send: func(shard.NodeID, rollcall.Message) { c.vouchers++ }})
	c.Client = c.env.client(oracle, &c.network)
	c.cfg.RoundTrip, c.cfg.RollCalls = &c.roundTrip, func() *rollcall.Caller { return c.calls }
	allocate(c.Client, 1)
	c.meta.runAll()
	return c
}

func TestLocalRequestsOverlap(t *testing.T) {
	c := newCallingClient()
	early, late := allocate(c.Client, 2), allocate(c.Client, 1)
	if len(c.meta.confirms) != 2 {
		t.Fatalf("%d confirmations are under way", len(c.meta.confirms))
	}
	c.meta.confirms[0], c.meta.confirms[1] = c.meta.confirms[1], c.meta.confirms[0]
	c.meta.runAll()
	wantAllocated(t, early, 2)
	wantAllocated(t, late, 4)
	if c.NewestKnown() != 4 {
		t.Errorf("the newest revision is %d", c.NewestKnown())
	}
}

func TestLocalRequestGoesTheUsualWay(t *testing.T) {
	for name, fault := range map[string]func(*callingClient){
		"refused": func(c *callingClient) { c.meta.confirm() },
		"late":    func(c *callingClient) { c.env.timers[len(c.env.timers)-1].step() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCallingClient()
			r := allocate(c.Client, 2)
			c.meta.group.leader, c.meta.believes = nil, raftgroup.Leadership{}
			fault(c)
			if r.calls != 0 || len(c.env.commands) != 1 {
				t.Fatalf("%+v, %d commands", r, len(c.env.commands))
			}
			c.meta.group.leader = c.meta.fakeMeta
			c.meta.runAll() // too late
			c.env.answer(0, 500)
			wantAllocated(t, r, 500)
		})
	}
}

// A caller's floor counts wherever it stands in a shared request. The oracle has allocated only revision 1.
func TestSharedRequestKeepsTheHighestFloor(t *testing.T) {
	vouched := rollcall.Vouched(shard.Voucher{Node: 2, Epoch: grantedEpoch})
	for _, want := range []struct {
		floors []shard.Revision
		atOnce bool
	}{{[]shard.Revision{1, 1}, true}, {[]shard.Revision{500, 1}, false}, {[]shard.Revision{1, 500}, false}} {
		c, last := newCallingClient(), &reply{}
		c.env.held = true
		c.AllocateArrived(1, want.floors[0], vouched, func(shard.Revision, error) {})
		c.AllocateArrived(1, want.floors[1], vouched, last.take)
		if c.env.Drain(); (last.calls == 1) != want.atOnce {
			t.Errorf("%+v: %+v", want, last)
		}
	}
}

func TestSharedRequestHasAllArrivals(t *testing.T) {
	c := newCallingClient()
	vouched, called := c.Arrive(shard.Voucher{Node: 2, Epoch: grantedEpoch}), c.Arrive(shard.Voucher{})
	c.env.held = true
	c.AllocateArrived(1, 0, vouched, func(shard.Revision, error) {})
	c.AllocateArrived(1, 0, called, func(shard.Revision, error) {})
	c.env.Drain()
	want := rollcall.Arrival{Vouchers: vouched.Vouchers, Call: called.Call}
	if got := c.meta.needs[len(c.meta.needs)-1].Arrival; got != want || called.Call == 0 {
		t.Errorf("the oracle needs %+v, want %+v", got, want)
	}
}

// Watches need a roll call that names the new revisions. Within a zone they make it themselves.
func TestRollCallFollowsAnArrivalBetweenZones(t *testing.T) {
	for roundTrip, want := range map[time.Duration]int{100 * time.Microsecond: 0, 2 * time.Millisecond: 1} {
		c, r := newCallingClient(), &reply{}
		c.roundTrip.Set(roundTrip)
		c.AllocateArrived(1, 0, c.Arrive(shard.Voucher{Node: 2, Epoch: grantedEpoch}), r.take)
		if wantAllocated(t, r, 2); len(c.meta.confirms) != want {
			t.Errorf("at %v there are %d roll calls, want %d", roundTrip, len(c.meta.confirms), want)
		}
	}
}

func TestPollOfTheOracleAllocatesNothingUnderTheLease(t *testing.T) {
	c := newCallingClient()
	for limit := range uint64(2) {
		answered := false
		poll := shard.Command{Kind: shard.KindAllocate, Limit: limit, Poll: true}
		if c.cfg.Oracle.Serve(poll, func(shard.Revisions, error) { answered = true }); answered != (limit == 0) {
			t.Errorf("a poll for %d revisions is answered at once: %v", limit, answered)
		}
	}
}

func TestRequestsAndAnswersHaveVouchers(t *testing.T) {
	follower, leader := newCallingClient(), newCallingClient()
	follower.meta.believes = raftgroup.Leadership{Node: 3}
	r := allocate(follower.Client, 2)
	leader.ReceiveDatagram(2, follower.network.sent[0].datagram)
	want := rollcall.Need{Arrival: rollcall.Vouched(shard.Voucher{Node: 2, Epoch: grantedEpoch})}
	if got := leader.meta.needs[len(leader.meta.needs)-1]; got != want || leader.vouchers != 1 {
		t.Fatalf("the oracle needs %+v, and has sent %d vouchers", got, leader.vouchers)
	}
	follower.ReceiveDatagram(3, leader.network.sent[0].datagram)
	wantAllocated(t, r, 2)
}
