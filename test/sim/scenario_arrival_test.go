package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// In these scenarios no clock is trusted. n1 vouches for the oracle on n3 with some writes, which n3 receives only
// after it has been replaced (scenario_old_oracle_test.go). They may get revisions from the old oracle, because they
// began before.
var arrivalStories = map[string]func(*oldOracle){
	"KeepsShard":   (*oldOracle).keepsShard,
	"RegainsShard": (*oldOracle).regainsShard,
	"AbsorbsShard": (*oldOracle).absorbsShard,
	"Transacts":    (*oldOracle).transacts,
	"SplitsShard":  (*oldOracle).splitsShard,
	"ClosesShard":  (*oldOracle).closesShard,
}

var arrivalScenarios = func() []string {
	all := map[string]scripted{
		"ArrivalIsFenced": {func(s *Script) {
			pausePlacement(s)
			withStandby(newVouchedOracle(s).isFenced)(s)
		}, distantNodes},
		"ArrivalRevokesUser": {func(s *Script) {
			pausePlacement(s)
			newVouchedOracle(s).revokesUser()
		}, func(cfg *Config) { distantNodes(cfg); cfg.Policy = true }},
	}
	for name, story := range arrivalStories {
		all["Arrival"+name] = scripted{func(s *Script) {
			pausePlacement(s)
			o := newVouchedOracle(s)
			for ; o.round <= len(vouchedWrites); o.round++ {
				o.arrange()
				story(o)
			}
			o.requireVouched(name == "KeepsShard" || name == "Transacts" || name == "SplitsShard")
			o.cluster.setSetting(catalog.PlacementPaused, "false")
		}, distantNodes}
	}
	return addScripts(all)
}()

func TestOracleIsReplacedAfterArrival(t *testing.T) {
	longWithoutRace(t)
	runScripts(t, arrivalScenarios)
}

const transactionInOwnShard = 0

// vouchedWrites begin a write each, and return the step that lets n3 receive it.
var vouchedWrites = []func(*oldOracle) func(){
	transactionInOwnShard: func(o *oldOracle) func() { return o.vouchedTransaction(ownShard) },
	(*oldOracle).vouchedPut,
	(*oldOracle).vouchedRetry,
	func(o *oldOracle) func() { return o.vouchedTransaction(quietShard) },
	(*oldOracle).vouchedPutWithLease,
	(*oldOracle).vouchedPutBesideWatch,
	(*oldOracle).vouchedPutsAndALaterOne,
}

// arrivals is what the scenarios of this file add to an oldOracle.
type arrivals struct {
	voucher shard.Voucher
	held    []func() // one for each of vouchedWrites
	late    int      // vouched writes that have reached an old oracle
	inPast  int      // those that have got a revision from it
}

func newVouchedOracle(s *Script) *oldOracle {
	o := newOldOracle(s)
	o.arrivals = &arrivals{}
	return o
}

// vouch begins the writes of a round.
func (o *oldOracle) vouch() {
	a, sender := o.arrivals, o.nodes[0]
	a.held = nil
	for _, begin := range vouchedWrites {
		release, released := begin(o), false
		a.held = append(a.held, func() {
			if !released {
				released = true
				release()
			}
		})
	}
	a.voucher = shard.Voucher{Node: sender.ID, Epoch: sender.node.Host().RollCalls().Voucher(o.old.ID)}
	o.Require(a.voucher.Epoch != 0, "%s does not support the oracle", sender.Name)
}

// deliver lets n3 receive a write. Its target is always current, so that only the rules of arrivals can stop it.
func (o *oldOracle) deliver(cmd shard.Command, v shard.Voucher, fromNode bool, answer func(shard.Result, error)) {
	n := o.old
	if o.raw.sequence++; cmd.Op == (shard.OpID{}) {
		cmd.Op = shard.OpID{Session: o.raw.session, Sequence: o.raw.sequence}
	}
	n.env.after(0, "vouched request", func() {
		r := n.replicaOf(cmd.RoutingKey())
		state, _ := r.State()
		stream, err := n.store().OpenStream(shard.Session(n.env.Uint64()|1), 1, fromNode)
		o.cluster.checker.check(err)
		defer stream.Close()
		if r.Leadership().Leading && n.hasOutdatedOracle() {
			o.arrivals.late++
		}
		target := shard.Target{Shard: state.Descriptor.ID, EpochVersion: state.Descriptor.Epoch.Version,
			Replica: r.Self(), Term: r.Leadership().Term}
		q := shard.Request{ID: 1, Target: target, Command: shard.AppendCommand(nil, &cmd),
			VoucherNode: v.Node, VoucherEpoch: v.Epoch}
		earlier := o.earlier
		o.cluster.checker.writes.transactions.received(q.Command)
		stream.Execute(q, func(p shard.Response) {
			if p.Err == nil && p.Result.Revision != 0 && p.Result.Revision < earlier.Revision {
				o.arrivals.inPast++
			}
			answer(p.Result.Clone(), p.Err)
		})
	})
}

// beginPut returns a put to the own shard that has begun, and what ends it.
func (o *oldOracle) beginPut() (shard.Command, func(shard.Result, error)) {
	key := o.watchedKey(ownShard)
	op := o.raw.begin(shard.KindPut, key, o.value(0))
	return shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(op.Value)}, func(res shard.Result, err error) {
		op.Revision = res.Revision
		o.raw.end(o.old, op, classify(err), err)
	}
}

func (o *oldOracle) vouchedPut() func() {
	cmd, end := o.beginPut()
	return func() { o.deliver(cmd, o.arrivals.voucher, true, end) }
}

// vouchedRetry is writeAndRetry for a sender that hears of the successor between its voucher and the end of its frame.
func (o *oldOracle) vouchedRetry() func() {
	cmd, _ := o.beginPut()
	return func() {
		o.raw.sequence++
		cmd.Op, cmd.StartRevision = shard.OpID{Session: o.raw.session, Sequence: o.raw.sequence}, o.earlier.Revision
		o.deliver(cmd, o.arrivals.voucher, true, func(shard.Result, error) {})
		cmd.Retry = true
		o.retries = append(o.retries, cmd)
	}
}

// vouchedTransaction reads and writes the lower half of the own shard, and the upper half of any. Then it reads the
// earlier write's key at the revision before its own, as a transaction of etcd's API does.
func (o *oldOracle) vouchedTransaction(index int) func() {
	own, other := o.keys[8*ownShard+1], o.watchedKey(index)
	cmd := shard.Command{Kind: shard.KindBatch,
		Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: o.unusedKeyAfter(own)}},
		Then:     []shard.BatchOp{{Kind: shard.KindGet, Key: o.keys[8*index+7]}}}
	for _, key := range [][]byte{own, other} {
		cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(o.value(0))})
	}
	batch := o.history.BeginMultiOp(&MultiOp{Shard: o.cluster.shardOf(own), Command: cmd, Time: o.run.loop.now})
	return func() {
		wc, earlier := o.clientAt(o.old), o.earlier
		o.deliver(cmd, o.arrivals.voucher, true, wc.onMultiOpResult(batch, func() {
			if batch.Outcome == done {
				wc.getAtRevision([]byte(earlier.Key), batch.Result.Revision-1, false, time.Second, func() {})
			}
		}))
	}
}

func (o *oldOracle) vouchedPutWithLease() func() {
	cmd, end := o.beginPut()
	cmd.Lease = o.lease
	return func() {
		o.revoke()
		o.Sleep(o.run.loop.between(0, 10*o.roundTrip))
		o.deliver(cmd, o.arrivals.voucher, true, end)
	}
}

// vouchedPutBesideWatch races a watch that begins after the earlier write.
func (o *oldOracle) vouchedPutBesideWatch() func() {
	put := o.vouchedPut()
	return func() {
		own := o.cluster.descriptorOf(o.watchedKey(ownShard)).Span
		x := o.clientAt(o.old).watch(router.WatchOptions{Span: own, After: o.earlier.Revision}, func() {})
		o.Sleep(o.run.loop.between(0, o.roundTrip))
		put()
		x.requestProgress(o.earlier.Revision)
	}
}

// vouchedPutsAndALaterOne mixes vouched puts with one that begins after the failover, and so must get no revision from
// the old oracle. n2 vouches for it in its next epoch.
func (o *oldOracle) vouchedPutsAndALaterOne() func() {
	first, second := o.vouchedPut(), o.vouchedPut()
	n2 := o.nodes[1]
	next := shard.Voucher{Node: n2.ID, Epoch: n2.node.Host().RollCalls().Voucher(o.old.ID) + 1}
	return func() {
		first()
		second()
		cmd, end := o.beginPut()
		o.deliver(cmd, next, true, end)
		o.Sleep(o.roundTrip)
	}
}

// copyVoucher sends a client's put that begins now, with the voucher of n1.
func (o *oldOracle) copyVoucher() {
	cmd, end := o.beginPut()
	o.deliver(cmd, o.arrivals.voucher, false, end)
}

// closesShard lets n3 itself close the own shard above the old oracle's revisions, before the writes arrive.
func (o *oldOracle) closesShard() {
	x := o.watchOnly(o.clientAt(o.nodes[3]), ownShard)
	o.outrun()
	o.allocateAtSuccessor()
	o.advance(x)
	o.act()
	o.heal()
	x.watch.Cancel(context.Canceled)
}

// splitsShard splits the own shard between the vouchers and the writes.
func (o *oldOracle) splitsShard() {
	border := o.keys[8*ownShard+4]
	x := o.watchOnly(o.clientAt(o.nodes[3]), ownShard)
	o.outrun()
	o.allocateAtSuccessor()
	if o.round%2 == 1 {
		o.splitAt(border)
		o.Sleep(o.run.loop.between(0, 5*o.roundTrip))
		x.requestProgress(o.earlier.Revision)
	}
	o.act()
	o.heal()
	x.watch.Cancel(context.Canceled)
	if o.round%2 == 1 {
		o.leadBy(o.cluster.shardOf(border), o.old)
		o.Merge(border)
	}
}

// revokesUser deletes a user while n3 is frozen. The vouched writes began before that, and the user's begin afterwards.
func (o *oldOracle) revokesUser() {
	u := upgrade{o.Script, o.cluster, &o.run.checker.versions}
	u.requireChange(o.nodes[1], u.enable())
	for _, action := range guestActions {
		g := u.addGuest(o.nodes[1])
		o.arrange()
		o.Until("the node has a valid copy", func() bool { return hasValidCopy(o.old) })
		o.freeze(true)
		o.setStreams(o.cluster.net.Block, "n4", "n5")
		for _, n := range o.nodes { // their clocks end the wait for the copy of n3
			if n != o.old {
				n.env.SetClockRate(5*exactClockRate, o.run.loop.now+time.Second)
			}
		}
		u.revokeGuest(o.nodes[1], g)
		o.resume()
		o.arrivals.held[0]()
		call := g.call(o.old, action)
		o.Until("the call ends", func() bool { return call.ended })
		o.heal()
	}
	o.requireVouched(false)
	o.cluster.setSetting(catalog.PlacementPaused, "false")
}

// A client sends puts to one shard without waiting, as MultiPut does. Meanwhile the oracle leaves the shard's node, so
// the later puts need no roll call there, and the earlier ones still wait for theirs.
func TestPutsSucceedWhileTheOracleMoves(t *testing.T) {
	runDistant(t, 2*ms, func(d *distant) {
		home, w := d.nodes[0], d.run.workload
		d.gather(home)
		for range 3 {
			d.lead(shard.MetaID, home)
			d.Sleep(3 * time.Second)
			puts, open := make([]*Op, 60), 0
			for i := range puts {
				if i == 10 {
					_, meta := d.run.cluster.leaderOf(shard.MetaID)
					successor, _ := meta.Descriptor.ReplicaOn(d.nodes[1].ID)
					home.node.TransferLeadership(shard.MetaID, successor.ID, func(error) {})
				}
				puts[i] = &Op{Kind: shard.KindPut, Value: w.value(w.clients[0].id)}
				put := shard.Command{Kind: shard.KindPut, Key: w.keys[i%keysPerShard], Value: []byte(puts[i].Value)}
				open++
				w.clients[0].write(puts[i], put, patientTimeout, 0, func() { open-- })
				d.Sleep(ms / 2)
			}
			d.Until("the puts return", func() bool { return open == 0 })
			d.Require(d.Leader(shard.MetaID) != home, "the oracle has not moved")
			d.Require(!slices.ContainsFunc(puts, func(o *Op) bool { return o.Revision == 0 }), "a put has failed")
		}
	})
}

// requireVouched requires that the scenario has reached what it aims at.
func (o *oldOracle) requireVouched(inPast bool) {
	a := o.arrivals
	o.event("%d vouched writes met an old oracle, and %d got its revisions", a.late, a.inPast)
	o.Require(a.late > 0, "no vouched write has met an old oracle")
	o.Require(!inPast || a.inPast > 0, "no vouched write has got a revision from an old oracle")
}
