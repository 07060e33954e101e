package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// standbyProcess stands for `kiloraft standby`, and for the nodes that run package keeper for it. It ends with its
// first error, and its successor knows nothing.
type standbyProcess struct {
	*Script
	pair            *clusterPair
	source, standby *site
	record          *pb.Record // of the standby, from the last answer
	request         string     // that is under way
}

const (
	pieceRows          = 5 // so a large delete takes several pieces
	standbyCallTimeout = 2 * time.Second
)

var errKilled = errors.New("the process is killed")

// processEnded unwinds a standbyProcess.
type processEnded struct{ err error }

func endUnlessNil(err error) {
	if err != nil {
		panic(processEnded{err})
	}
}

func orEnd[T any](result T, err error) T {
	endUnlessNil(err)
	return result
}

func (p *standbyProcess) try(body func(*standbyProcess)) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case processEnded:
			err = r.err
			p.event("a process ends in %s: %v", p.request, err)
		default:
			panic(r)
		}
	}()
	body(p)
	return nil
}

// keeperCluster implements standbykeeper.Cluster by the routers of random nodes.
type keeperCluster struct {
	*standbyProcess
	site *site
}

func (p *standbyProcess) at(s *site) keeperCluster { return keeperCluster{p, s} }

// call returns when n calls of a router have ended, or its node has.
func (c keeperCluster) call(n int, start func(r *router.Router, i int, done func(error))) (err error) {
	at := c.site.nemesis.randomNode()
	for ; !at.Serving(); at = c.site.nemesis.randomNode() {
		c.Sleep(5 * time.Millisecond)
	}
	incarnation, waiting := at.node, n
	for i := range n {
		start(incarnation.Router(), i, func(e error) { waiting, err = waiting-1, cmp.Or(err, e) })
	}
	c.Until("a node answers or ends", func() bool { return waiting == 0 || at.node != incarnation })
	if waiting > 0 {
		return shard.ErrUndetermined
	}
	return err
}

func (c keeperCluster) Locate(keys []shard.KeyRange) (spans []shard.Span, err error) {
	err = c.call(1, func(r *router.Router, _ int, done func(error)) {
		r.Locate(keys, standbyCallTimeout, func(found []shard.Span, err error) { spans = found; done(err) })
	})
	return spans, err
}

// Do may stall. If the pair kills, each step that changes something fails twice: first after half of its commands,
// which may be none, and then after all.
func (c keeperCluster) Do(commands ...shard.Command) ([]shard.Result, error) {
	if l := c.run.loop; l.chance(5) {
		c.Sleep(l.between(0, 500*time.Millisecond))
	}
	if commands[0].Kind == shard.KindGet {
		return c.send(commands...)
	}
	c.site.sent = append(c.site.sent, commands...)
	if c.pair.beforeSend != nil {
		results := make([]shard.Result, len(commands))
		for i, command := range slices.Backward(commands) {
			c.pair.beforeSend(command)
			results[i] = c.do(command)
		}
		return results, nil
	}
	r := c.site.record
	step := fmt.Sprint(c.site.name, c.request, commands[0].Kind, r.State, r.AssignShards, r.AssignOracle,
		r.Dropped < r.Replayed, r.Replayed < r.Sealed, r.Sealed < r.Staged)
	if a, err := role.DecodeAssignment(commands[0].Value); err == nil {
		step += fmt.Sprint(a.Mode)
	}
	if d, err := role.DecodeDeposit(commands[0].Expect); err == nil && commands[0].IsAboutDeposit() {
		step += fmt.Sprint(d.Read, len(commands[0].Value) > 0)
	}
	if c.pair.kills == nil || c.pair.kills[step] == 2 {
		return c.send(commands...)
	}
	c.pair.kills[step]++
	_, err := c.send(commands[:len(commands)*c.pair.kills[step]/2]...)
	if c.pair.powerFails && c.pair.kills[step] == 2 {
		c.site.losePower()
	}
	return nil, cmp.Or(err, errKilled)
}

func (c keeperCluster) send(commands ...shard.Command) ([]shard.Result, error) {
	results := make([]shard.Result, len(commands))
	return results, c.call(len(commands), func(r *router.Router, i int, done func(error)) {
		r.Do(commands[i], standbyCallTimeout, func(res shard.Result, err error) { results[i] = res; done(err) })
	})
}

func (c keeperCluster) do(command shard.Command) shard.Result { return orEnd(c.send(command))[0] }

func (c keeperCluster) newest() shard.Revision {
	return c.do(shard.Command{Kind: shard.KindAllocate, InAnyRole: true}).Revision
}

// scan reads all keys, with the revision and the flags of q.
func (c keeperCluster) scan(q shard.Command) (all shard.Result) {
	q.Kind, q.End = shard.KindScan, shard.UserSpan().End
	for q.Start = shard.UserSpan().Start; q.Start != nil; {
		page := c.do(q)
		all.Rows, all.Count, q.Start = append(all.Rows, page.Rows...), all.Count+page.Count, page.Resume
	}
	return all
}

func (c keeperCluster) leases() map[shard.LeaseID]*pb.Lease {
	grants, next, err := lessor.DecodeAllGrants(c.do(lessor.ScanGrants(1, shard.MaxLeaseID)))
	c.Require(err == nil && next == 0, "the leases are not one page: %v", err)
	all := make(map[shard.LeaseID]*pb.Lease)
	for _, g := range grants {
		all[g.ID] = &pb.Lease{Id: uint64(g.ID), TtlNanos: int64(g.TTL), Ending: g.Ending}
	}
	return all
}

func (c keeperCluster) settle() *pb.Record {
	c.request = "settle"
	return orEnd(standbykeeper.Settle(c))
}

func (c keeperCluster) step(q *pb.SwitchRequest) *pb.Record {
	c.request = q.Step.String()
	return orEnd(standbykeeper.Switch(c, q, int64(c.run.loop.now)))
}

func (p *standbyProcess) advance(q *pb.AdvanceRequest) {
	p.request, q.Sequence = fmt.Sprintf("%T", q.Change), p.record.Sequence
	p.pair.requests++
	staging := standbykeeper.Staging{Pins: p.pair.pins}
	binary.BigEndian.PutUint64(staging.Nonce[:], p.pair.requests)
	p.record = orEnd(standbykeeper.Advance(p.at(p.standby), q, staging, int64(p.run.loop.now)))
}

func (p *standbyProcess) position() shard.Revision {
	return shard.Revision(p.record.Position.GetRevision())
}

func (p *standbyProcess) attach() {
	p.record = p.at(p.standby).settle()
	source := &pb.Source{Id: p.source.name, Name: p.source.name}
	p.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Attach{Attach: source}})
}

// catchUp brings the standby to the source's newest revision.
func (p *standbyProcess) catchUp() {
	source := p.at(p.source)
	before, target := source.leases(), source.newest()
	rows, complete := p.events(target)
	if !complete {
		rows = p.difference(target)
	}
	ended := p.copyLeases(rows, before)
	for last := false; !last; {
		n := min(len(rows), pieceRows)
		piece := &pb.Piece{}
		last = n == len(rows)
		switch {
		case last || p.record.State == pb.State_COPYING:
			piece.Seal, piece.EndsDifference = &pb.Checkpoint{Revision: uint64(target)}, last && !complete
		case complete && rows[n-1].Revision < rows[n].Revision:
			piece.Seal = &pb.Checkpoint{Revision: uint64(rows[n-1].Revision)}
		}
		p.stage(piece, rows[:n])
		rows = rows[n:]
	}
	p.writeLeases(ended)
}

// missingRows attaches, and returns the source's events since the position.
func (p *standbyProcess) missingRows() (rows []shard.Row, seal *pb.Checkpoint) {
	p.attach()
	target := p.at(p.source).newest()
	rows, complete := p.events(target)
	p.Require(complete, "the source has lost its history")
	return rows, &pb.Checkpoint{Revision: uint64(target)}
}

func (p *standbyProcess) stage(piece *pb.Piece, rows []shard.Row) {
	slices.SortStableFunc(rows, func(a, b shard.Row) int { return bytes.Compare(a.Key, b.Key) })
	piece.Rows = encodeRows(rows)
	p.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Piece{Piece: piece}})
}

// events watches the source from the position to a target, unless that history is gone.
func (p *standbyProcess) events(target shard.Revision) (rows []shard.Row, complete bool) {
	if p.record.State == pb.State_COPYING {
		return nil, false
	}
	x := p.source.watch(shard.UserSpan(), p.position(), target)
	defer x.watch.Cancel(context.Canceled)
	p.Until("the source's events arrive", func() bool { return x.ended || x.closed >= target })
	for _, e := range x.delivered {
		if e.Revision <= target {
			rows = append(rows, shard.Row{Key: e.Key, Value: e.Value, Revision: e.Revision, KeyMeta: e.KeyMeta})
		}
	}
	return rows, x.closed >= target
}

func (p *standbyProcess) difference(target shard.Revision) (rows []shard.Row) {
	wanted := p.at(p.source).scan(shard.Command{Revision: target})
	partial := shard.Command{Revision: max(p.position(), shard.InitialRevision), PartialCopy: true}
	held := rowsByKey(new(p.at(p.standby).scan(partial)))
	for _, row := range wanted.Rows {
		if old := held[string(row.Key)]; old == nil || old.Revision != row.Revision {
			rows = append(rows, row)
		}
		delete(held, string(row.Key))
	}
	for _, key := range slices.Sorted(maps.Keys(held)) {
		rows = append(rows, shard.Row{Key: []byte(key), Revision: target})
	}
	return rows
}

// copyLeases writes the leases that rows need. It returns the removals that may follow the rows. before has the
// source's leases from before their last revision.
func (p *standbyProcess) copyLeases(rows []shard.Row, before map[shard.LeaseID]*pb.Lease) (ended []*pb.Lease) {
	wanted, held := p.at(p.source).leases(), p.at(p.standby).leases()
	for _, row := range rows {
		if id := row.Lease; id != 0 && wanted[id] == nil {
			wanted[id] = &pb.Lease{Id: uint64(id), TtlNanos: int64(shard.LeaseTTLMin), Ending: true}
		}
	}
	var changed []*pb.Lease
	for _, id := range slices.Sorted(maps.Keys(wanted)) {
		if l := wanted[id]; l.TtlNanos != held[id].GetTtlNanos() || l.Ending != held[id].Ending {
			changed = append(changed, l)
		}
	}
	p.writeLeases(changed)
	for _, id := range slices.Sorted(maps.Keys(held)) {
		if wanted[id] == nil && before[id] == nil {
			ended = append(ended, &pb.Lease{Id: uint64(id)})
		}
	}
	return ended
}

func (p *standbyProcess) writeLeases(leases []*pb.Lease) {
	if len(leases) > 0 {
		p.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Leases{Leases: &pb.Leases{Leases: leases}}})
	}
}

// verify compares the standby's keys and their count at its newest revision with the source's logs.
func (p *standbyProcess) verify() { p.verifyAt(p.at(p.standby).newest()) }

func (p *standbyProcess) verifyAt(at shard.Revision) {
	standby, ck := p.at(p.standby), p.standby.checker
	rows := standby.scan(shard.Command{Revision: at}).Rows
	for _, row := range rows {
		got := version{revision: row.Revision, found: true, value: string(row.Value), meta: row.KeyMeta}
		want := ck.writes.model.get(string(row.Key), at)
		p.Require(got == want, "the standby contradicts the logs at %d: %q has %v, not %v", at, row.Key, got, want)
	}
	ck.checkCount(shard.UserSpan(), at, uint64(len(rows)))
	ck.checkCount(shard.UserSpan(), at, standby.scan(shard.Command{Revision: at, CountOnly: true}).Count)
}

func (p *standbyProcess) follow() {
	p.attach()
	p.catchUp()
	p.verify()
}

// promoteUpTo begins or resumes a planned promotion, and returns after a step.
func (p *standbyProcess) promoteUpTo(last pb.Step) {
	source, standby := p.at(p.source), p.at(p.standby)
	p.record = standby.settle()
	if standbykeeper.Serves(p.record) {
		return
	}
	if p.record.Attempt == 0 {
		p.attach()
		p.record = standby.step(&pb.SwitchRequest{Step: pb.Step_DRAIN})
	}
	fence := &pb.Fence{Standby: p.standby.name, Attempt: p.record.Attempt}
	if p.record.State == pb.State_DRAINING {
		final := source.step(&pb.SwitchRequest{Step: pb.Step_FENCE, Fence: fence}).Position.Revision
		if last == pb.Step_FENCE {
			return
		}
		p.attach()
		p.catchUp()
		if p.record.Attempt != fence.Attempt {
			endUnlessNil(shard.ErrConflict)
		}
		p.record = standby.step(&pb.SwitchRequest{Step: pb.Step_END_DRAIN, Sequence: p.record.Sequence})
		p.Require(uint64(p.position()) == final, "a source that is fenced at %d is at %d", final, p.position())
	}
	source.step(&pb.SwitchRequest{Step: pb.Step_DEMOTE, Fence: fence, Revision: uint64(p.position())})
	if last == pb.Step_DECIDE {
		standby.step(&pb.SwitchRequest{Step: pb.Step_DECIDE, Fence: fence, Sequence: p.record.Sequence})
	}
}

// cancel takes all attempts back, unless one was decided.
func (p *standbyProcess) cancel() {
	if orEnd(standbykeeper.Read(p.at(p.standby))).State != pb.State_SERVING {
		p.lift(p.at(p.standby).step(&pb.SwitchRequest{Step: pb.Step_CANCEL}).Sequence)
	}
}

func (p *standbyProcess) lift(attempt uint64) {
	fence := &pb.Fence{Standby: p.standby.name, Attempt: attempt}
	p.at(p.source).step(&pb.SwitchRequest{Step: pb.Step_LIFT, Fence: fence})
}

// lossJump is above all revisions of a run's source.
const lossJump = 1 << 40

func (p *standbyProcess) acceptLoss() {
	if orEnd(standbykeeper.Read(p.at(p.standby))).State != pb.State_SERVING {
		p.at(p.standby).step(&pb.SwitchRequest{Step: pb.Step_ACCEPT_LOSS, Revision: lossJump})
	}
	p.at(p.standby).settle()
}
