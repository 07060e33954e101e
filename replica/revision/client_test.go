package revision

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// harness surrounds a client. It records the timers for the test to fire in any order, also after Stop. It is a queue
// that runs steps at once, and a KV that collects commands for the test to answer.
type harness struct {
	envtest.Env
	timers   []recordedTimer
	commands []allocateCommand
	held     bool // steps are queued instead
}

type recordedTimer struct {
	env.Timer
	step func()
}

type allocateCommand struct {
	n    uint64
	done func(shard.Result, error)
}

func (w *harness) AfterFunc(d time.Duration, q env.Queue, step func()) env.Timer {
	timer := w.Env.AfterFunc(d, q, step)
	w.timers = append(w.timers, recordedTimer{timer, step})
	return timer
}

func (w *harness) Submit(step func()) {
	if w.held {
		w.Env.Submit(step)
		return
	}
	step()
}

func (w *harness) Do(c shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	if c.Kind != shard.KindAllocate {
		panic("not an allocation")
	}
	w.commands = append(w.commands, allocateCommand{c.Limit, done})
	return func() {}
}

// answer answers command i.
func (w *harness) answer(i int, first shard.Revision) {
	c := w.commands[i]
	c.done(shard.Result{Revision: first + shard.Revision(c.n) - 1, Count: c.n}, nil)
}

// client returns the client of a node that supports no other one, and whose router knows no leader.
func (w *harness) client(oracle *Oracle, datagrams DatagramSender) *Client {
	calls := rollcall.NewCaller(rollcall.Config{Env: w, Queue: w, NewestRevision: oracle.Taken,
		Send:     func(shard.NodeID, rollcall.Message) {},
		Granted:  func(shard.NodeID) uint64 { return 0 },
		Received: func(shard.NodeID) (uint64, time.Duration) { return 0, 0 }})
	return NewClient(ClientConfig{Env: w, Queue: w, KV: w, Oracle: oracle, Datagrams: datagrams,
		MetaLeader: func() shard.NodeID { return 0 }, RoundTrip: new(retry.RoundTrip),
		RollCalls: func() *rollcall.Caller { return calls }})
}

// newClient returns the client of a node without a replica of the meta shard.
func newClient() (*harness, *Client) {
	w := &harness{}
	return w, w.client(oracleWithoutMeta(), &fakeNetwork{})
}

func allocate(d *Client, n int) *reply {
	r := &reply{}
	d.Allocate(n, r.take)
	return r
}

func askNewest(d *Client) *reply {
	r := &reply{}
	d.Newest(r.take)
	return r
}

// A request serves the callers that waited when it was sent. A later caller could get a
// smaller revision than that of a write on another node that was acknowledged in the meantime.
func TestNothingIsAllocatedAhead(t *testing.T) {
	w, d := newClient()
	first := allocate(d, 2)
	late, later := allocate(d, 3), allocate(d, 1)
	if len(w.commands) != 1 || w.commands[0].n != 2 {
		t.Fatalf("asked %+v", w.commands)
	}
	w.answer(0, 100)
	wantAllocated(t, first, 100)
	if late.calls != 0 || len(w.commands) != 2 || w.commands[1].n != 4 {
		t.Fatalf("%+v, asked %+v", late, w.commands)
	}
	w.answer(1, 200)
	wantAllocated(t, late, 200)
	wantAllocated(t, later, 203)
	if requests, n := d.Allocations(); requests != 2 || n != 6 || d.NewestKnown() != 203 {
		t.Errorf("%d requests for %d, newest %d", requests, n, d.NewestKnown())
	}
}

// Callers that call before the request is sent share it, as the writes of one frame do.
func TestCallersOfOneFrameShareARequest(t *testing.T) {
	w, d := newClient()
	w.held = true
	a, b := allocate(d, 1), allocate(d, 2)
	if steps := w.Drain(); steps != 1 {
		t.Fatalf("%d steps", steps)
	}
	if len(w.commands) != 1 || w.commands[0].n != 3 {
		t.Fatalf("asked %+v", w.commands)
	}
	c := allocate(d, 1)
	w.answer(0, 10)
	wantAllocated(t, a, 10)
	wantAllocated(t, b, 11)
	if steps := w.Pending() - w.Timers(); c.calls != 0 || steps != 1 || len(w.commands) != 1 {
		t.Errorf("%+v, %d steps, %d commands", c, steps, len(w.commands))
	}
}

// A caller within an answer waits for the next request.
func TestAllocateWithinAnAnswer(t *testing.T) {
	w, d := newClient()
	var second *reply
	d.Allocate(1, func(shard.Revision, error) { second = allocate(d, 1) })
	w.answer(0, 5)
	if second == nil || second.calls != 0 || len(w.commands) != 2 {
		t.Fatalf("%+v, %d commands", second, len(w.commands))
	}
	w.answer(1, 6)
	wantAllocated(t, second, 6)
}

// A request that times out ends with ErrNoRevision, and a late answer to it is ignored.
func TestLateAnswersAreIgnored(t *testing.T) {
	w, d := newClient()
	lost := allocate(d, 1)
	waits := allocate(d, 1)
	w.timers[0].step() // the datagram timed out
	if lost.calls != 0 {
		t.Fatalf("%+v", lost)
	}
	w.timers[1].step()
	if lost.calls != 1 || !errors.Is(lost.err, shard.ErrNoRevision) {
		t.Errorf("%+v", lost)
	}
	w.answer(0, 10)
	if waits.calls != 0 || d.NewestKnown() != 0 {
		t.Error("the answer to a request that timed out was used")
	}
	w.answer(1, 20)
	wantAllocated(t, waits, 20)
	for _, late := range w.timers {
		late.step()
	}
	w.answer(0, 10)
	third := allocate(d, 1)
	w.answer(2, 30)
	wantAllocated(t, third, 30)
}

func TestFailedRequests(t *testing.T) {
	w, d := newClient()
	r := allocate(d, 1)
	w.commands[0].done(shard.Result{}, shard.ErrUnavailable)
	if r.calls != 1 || !errors.Is(r.err, shard.ErrNoRevision) {
		t.Errorf("%+v", r)
	}
	r = allocate(d, 2)
	w.commands[1].done(shard.Result{Revision: 5, Count: 1}, nil) // not what was asked for
	if r.calls != 1 || !errors.Is(r.err, shard.ErrNoRevision) {
		t.Errorf("%+v", r)
	}
	r = allocate(d, 2)
	w.answer(2, 6)
	wantAllocated(t, r, 6)
}

// Callers that need more than one request may allocate get several, one after the other.
func TestLargeRequestsAreSplit(t *testing.T) {
	w, d := newClient()
	allocate(d, 1)
	a, b, c := allocate(d, shard.AllocateMax-1), allocate(d, 2), allocate(d, 3)
	w.answer(0, 1)
	w.answer(1, 2)
	wantAllocated(t, a, 2)
	if b.calls != 0 || w.commands[2].n != 5 {
		t.Fatalf("%+v", w.commands)
	}
	w.answer(2, 1<<40)
	wantAllocated(t, b, 1<<40)
	wantAllocated(t, c, 1<<40+2)
}

// The oracle of this node is asked first, another leader only if that does not lead.
func TestOwnOracleIsAskedFirst(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}}
	m.group.elect(m)
	w := &harness{}
	d := w.client(m.oracle(), &fakeNetwork{})
	r := allocate(d, 4)
	m.runAll()
	wantAllocated(t, r, 1)
	m.group.elect(&fakeMeta{group: m.group})
	r = allocate(d, 1)
	m.runAll()
	if len(w.commands) != 1 {
		t.Fatal("the new leader was not asked")
	}
	w.answer(0, 1<<30)
	wantAllocated(t, r, 1<<30)
}

func TestIsAllocated(t *testing.T) {
	w, d := newClient()
	allocate(d, 10)
	w.answer(0, 100)
	check := func(r shard.Revision, want bool) {
		t.Helper()
		calls := 0
		asked := len(w.commands)
		d.IsAllocated(r, func(known bool, err error) {
			calls++
			if known != want || err != nil {
				t.Errorf("%d: %v, %v", r, known, err)
			}
		})
		if len(w.commands) > asked {
			w.answer(asked, 200+shard.Revision(asked))
		}
		if calls != 1 {
			t.Errorf("%d: %d calls", r, calls)
		}
	}
	check(1, true)
	check(109, true)
	if len(w.commands) != 1 {
		t.Error("a revision that is known was asked for")
	}
	check(110, true) // another node's or skipped: smaller than what is allocated now
	check(1000, false)
	calls := 0
	d.IsAllocated(1000, func(_ bool, err error) {
		calls++
		if !errors.Is(err, shard.ErrNoRevision) {
			t.Error(err)
		}
	})
	w.timers[len(w.timers)-1].step()
	w.timers[len(w.timers)-1].step()
	if calls != 1 {
		t.Error("no answer")
	}
}

// The oracle's late refusal of a request that timed out does not repeat the request in
// flight. Repeated for the former's number of revisions, it would use some that were never
// allocated to this node.
func TestOracleAnswersARequestThatTimedOut(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}}
	m.group.elect(m)
	w := &harness{}
	d := w.client(m.oracle(), &fakeNetwork{})
	lost := allocate(d, 1)
	m.advance()
	m.advance()
	for i := range 3 { // the local request, the usual one and the command take too long
		w.timers[i].step()
	}
	if lost.calls != 1 || !errors.Is(lost.err, shard.ErrNoRevision) || len(m.confirms) != 2 {
		t.Fatalf("%+v, %d confirmations", lost, len(m.confirms))
	}
	m.group.elect(m)
	r := allocate(d, 3)
	w.timers[3].step() // it goes the usual way, and waits for an advance
	m.confirm()        // both old requests are refused, because the term is a later one
	m.confirm()
	if r.calls != 0 || len(w.commands) != 1 || w.commands[0].n != 1 {
		t.Fatalf("%+v, asked %+v", r, w.commands)
	}
	m.runAll()
	wantAllocated(t, r, 1+defaultAdvanceBy+3) // after those of its local request
}

// fakeNetwork collects datagrams, or cannot send them.
type fakeNetwork struct {
	lost bool
	sent []sentDatagram
}

type sentDatagram struct {
	target   shard.NodeID
	datagram []byte
}

func (p *fakeNetwork) SendDatagram(target shard.NodeID, datagram []byte) bool {
	if p.lost {
		return false
	}
	p.sent = append(p.sent, sentDatagram{target, datagram})
	return true
}

func numberOf(datagram []byte) uint64 {
	d, _ := decodeDatagram(datagram)
	return d.number
}

// newDatagramClient returns the client of a node with a replica of the meta shard, which node 3 leads.
func newDatagramClient() (*harness, *fakeNetwork, *fakeMeta, *Client) {
	w, p := &harness{}, &fakeNetwork{}
	m := &fakeMeta{group: &metaGroup{}, id: 2}
	m.believes = raftgroup.Leadership{Term: 5, Leader: 1, Node: 3}
	return w, p, m, w.client(m.oracle(), p)
}

// A request to another node's oracle is sent as a datagram, and so does its answer.
func TestRequestsTravelAsDatagrams(t *testing.T) {
	w, p, _, d := newDatagramClient()
	leader := &fakeMeta{group: &metaGroup{}, id: 1}
	leader.group.elect(leader)
	back := &fakeNetwork{}
	there := w.client(leader.oracle(), back)
	for i, want := range []shard.Revision{1, 4} {
		r := allocate(d, 3)
		if len(p.sent) != i+1 || p.sent[i].target != 3 || len(w.commands) != 0 {
			t.Fatalf("sent %+v, asked %+v", p.sent, w.commands)
		}
		there.ReceiveDatagram(2, p.sent[i].datagram)
		leader.runAll()
		d.ReceiveDatagram(3, back.sent[i].datagram)
		wantAllocated(t, r, want)
		d.ReceiveDatagram(3, back.sent[i].datagram) // twice
	}
	if back.sent[1].target != 2 {
		t.Errorf("answered to node %d", back.sent[1].target)
	}
	// Malformed datagrams are ignored.
	for _, bad := range [][]byte{{}, {datagramAllocate}, {9, 1, 1}, {datagramAllocated, 1}, {datagramAllocated, 1, 1, 1}, {datagramAllocatedWithEnd, 1, 1}, encodeDatagram(datagramAllocate, 1, shard.AllocateMax+1)} {
		d.ReceiveDatagram(3, bad)
	}
}

// The node with the meta shard's leader is silent. The request is sent to the next leader as soon as
// this node's replica follows it, and does not wait for a time-out. Late answers of the first leader
// are ignored.
func TestNextLeaderIsAskedAtOnce(t *testing.T) {
	for _, timedOut := range []bool{false, true} {
		w, p, m, d := newDatagramClient()
		r := allocate(d, 2)
		if timedOut {
			w.timers[0].step() // repeated as a command, which the silent node does not answer either
		}
		m.believes = raftgroup.Leadership{Term: 6, Leader: 3, Node: 1}
		d.MetaLeaderChanged(3)
		if len(p.sent) != 2 || p.sent[1].target != 1 {
			t.Fatalf("timed out %v: sent %+v", timedOut, p.sent)
		}
		old := numberOf(p.sent[0].datagram)
		number := numberOf(p.sent[1].datagram)
		d.ReceiveDatagram(3, encodeDatagram(datagramAllocated, old, 10))
		if timedOut {
			w.answer(0, 10)
			w.timers[1].step()
		}
		if r.calls != 0 {
			t.Errorf("timed out %v: the first leader's answer was used: %+v", timedOut, r)
		}
		d.ReceiveDatagram(1, encodeDatagram(datagramAllocated, number, 20))
		wantAllocated(t, r, 20)
		d.MetaLeaderChanged(3)
		if len(p.sent) != 2 {
			t.Errorf("without a request in flight, %d datagrams were sent", len(p.sent))
		}
	}
}

// If a datagram is lost or refused, the router has to find the leader. An answer that is late is as
// good as any, and the first one counts.
func TestFailedDatagrams(t *testing.T) {
	answer := func(p *fakeNetwork, first shard.Revision) []byte {
		number := numberOf(p.sent[len(p.sent)-1].datagram)
		return encodeDatagram(datagramAllocated, number, uint64(first))
	}
	for _, refused := range []bool{false, true} {
		for _, late := range []bool{false, true} {
			w, p, _, d := newDatagramClient()
			r := allocate(d, 2)
			if refused {
				d.ReceiveDatagram(3, answer(p, 0))
			} else {
				w.timers[0].step()
			}
			if r.calls != 0 || len(w.commands) != 1 || w.commands[0].n != 2 {
				t.Fatalf("refused %v: %+v, asked %+v", refused, r, w.commands)
			}
			d.ReceiveDatagram(3, answer(p, 0)) // twice
			want := shard.Revision(30)
			if late {
				d.ReceiveDatagram(3, answer(p, 20))
				want = 20
			}
			w.answer(0, 30)
			wantAllocated(t, r, want)
			if r := allocate(d, 1); r.calls != 0 || len(p.sent) != 2 {
				t.Errorf("refused %v: %+v, %d datagrams", refused, r, len(p.sent))
			}
		}
	}
	w, p, _, d := newDatagramClient()
	p.lost = true
	allocate(d, 1)
	if len(w.commands) != 1 {
		t.Error("a datagram that was not sent is not repeated as a command")
	}
}

// A node without a replica of the meta shard sends datagrams to the leader that its router knows. If that is out of date, the
// router finds the right one.
func TestNodeWithoutMetaReplicaSendsDatagrams(t *testing.T) {
	w, p := &harness{}, &fakeNetwork{}
	d := w.client(oracleWithoutMeta(), p)
	d.cfg.MetaLeader = func() shard.NodeID { return 3 }
	r := allocate(d, 2)
	if len(p.sent) != 1 || p.sent[0].target != 3 || len(w.commands) != 0 {
		t.Fatalf("sent %+v, asked %+v", p.sent, w.commands)
	}
	d.ReceiveDatagram(3, encodeDatagram(datagramAllocated, numberOf(p.sent[0].datagram), 10))
	wantAllocated(t, r, 10)
	r = allocate(d, 2)
	d.ReceiveDatagram(3, encodeDatagram(datagramAllocated, numberOf(p.sent[1].datagram), 0))
	w.answer(0, 20)
	wantAllocated(t, r, 20)
}
