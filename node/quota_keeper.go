package node

import (
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/limitstatus"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// quotaKeeper works on the node that leads the meta shard. It polls all nodes for their tallies, and records which prefixes are full.
// Two keepers at once do no harm: each write names the record that it replaces, and the next poll corrects it.
//
// Every write gets its revision from this node, except the rows of a restore, whose end is written to the meta shard. So the keeper
// knows without asking that the cluster is idle, and then polls only every quotaIdleInterval. That finds what is written long after its
// revision, like the part of a transaction whose coordinator died.
//
// The node's queue owns the fields, except the atomic one.
type quotaKeeper struct {
	quotas *quotas
	term   uint64 // in which this node leads; 0: it does not, or there is nothing to keep
	ledger quota.Ledger
	book   atomic.Pointer[quotaBook] // nil while term is 0

	poll      *quotaPoll    // nil unless one is in flight
	again     bool          // the next poll follows it at once
	resting   bool          // the pause before the next poll is longer than quotaBusyInterval
	timers    uint64        // only the last one that was armed polls
	asked     activity      // when the last poll began
	writtenAt time.Duration // when its revisions last grew
	polled    activity      // when the last poll began that was answered
}

// activity changes whenever keys may have been written.
type activity struct {
	revisions   uint64 // that were allocated
	metaApplied uint64 // the index of the meta shard's last entry
}

// quotaBook is what reports and metrics say of the quotas. It is immutable.
type quotaBook struct {
	balances []quota.Balance
	full     []quota.Full
	activity activity // before the tallies were asked for
}

type quotaPoll struct {
	askedAt time.Duration
	tallies []quota.Tally
}

const (
	// The pauses between polls: while the cluster is written or a verdict waits for a count, while other counts are due or a shard has no
	// leader, and while nothing changes.
	quotaBusyInterval = 250 * time.Millisecond
	quotaCalmInterval = time.Second
	quotaIdleInterval = 30 * time.Second
	// quotaPausePerTally lengthens the pause where thousands of shards have a quota.
	quotaPausePerTally = 100 * time.Microsecond
	// quotaSettleTime is how long after the last revision its write is still expected.
	quotaSettleTime = 5 * time.Second
)

func (k *quotaKeeper) tick() {
	q := k.quotas
	var term uint64
	if meta, here := q.node.store.Replica(shard.MetaID); here && (q.any || len(q.record.Prefixes) > 0) {
		if l := meta.Leadership(); l.Leading {
			term = l.Term
		}
	}
	switch {
	case term != k.term:
		k.term, k.ledger, k.poll = term, quota.Ledger{}, nil
		k.book.Store(nil)
		k.limitsChanged()
	case term != 0 && k.poll == nil && k.resting && k.activity() != k.asked:
		k.startPoll()
	}
}

func (k *quotaKeeper) activity() (a activity) {
	n := k.quotas.node
	a.revisions, _ = n.oracle.Allocated()
	if meta, here := n.store.Replica(shard.MetaID); here {
		state, _ := meta.State() // Node.metaVersion lags by up to a tick
		a.metaApplied = state.Applied
	}
	return a
}

func (k *quotaKeeper) limitsChanged() {
	if k.term != 0 {
		k.ledger.SetLimits(k.quotas.set)
		k.publish()
		k.pollNow()
	}
}

// recordChanged tells the other nodes, by a poll.
func (k *quotaKeeper) recordChanged() {
	if k.term != 0 {
		k.publish()
		k.pollNow()
	}
}

func (k *quotaKeeper) pollNow() {
	if k.again = k.poll != nil; !k.again {
		k.startPoll()
	}
}

func (k *quotaKeeper) startPoll() {
	n := k.quotas.node
	p := &quotaPoll{askedAt: n.cfg.Env.Now()}
	k.poll, k.again = p, false
	k.timers++
	before := k.asked
	if k.asked = k.activity(); k.asked.revisions != before.revisions {
		k.writtenAt = p.askedAt
	}
	query := ReportQuery{Quotas: &pb.QuotaPoll{Segments: fromSegments(k.ledger.Segments()), FullSequence: k.quotas.record.Sequence}}
	timeout := func(id shard.NodeID) time.Duration {
		if !n.host.SupportedBy(id) { // it is probably down, and must not slow down the polls of the others
			return quotaBusyInterval
		}
		return reportTimeout
	}
	n.askForReports(n.Addresses(), query, timeout, func(_ shard.NodeID, r *pb.NodeReportResponse, _ error) {
		for _, t := range r.GetQuotaTallies() {
			p.tallies = append(p.tallies, toTally(t))
		}
	}, func() { n.queue.Submit(func() { k.endPoll(p) }) })
}

// endPoll judges the tallies of the nodes that have answered.
func (k *quotaKeeper) endPoll(p *quotaPoll) {
	if p != k.poll {
		return
	}
	q := k.quotas
	k.poll, k.polled = nil, k.asked
	need := k.ledger.Update(p.askedAt, p.tallies)
	k.publish()
	if full, changed := k.ledger.Decide(q.record.Prefixes); changed {
		need = max(need, quota.NeedSoon) // until a poll finds them recorded
		if !q.busy {
			q.replace(full)
		}
	}
	if k.again || need == quota.NeedNow {
		k.startPoll()
		return
	}
	k.schedule(p, need)
}

// schedule arms the timer of the poll that follows p.
func (k *quotaKeeper) schedule(p *quotaPoll, need quota.Need) {
	n := k.quotas.node
	pause := quotaIdleInterval
	switch {
	case need == quota.NeedSoon || k.writtenAt == p.askedAt:
		pause = quotaBusyInterval
	case need == quota.NeedLater || p.askedAt < k.writtenAt+quotaSettleTime:
		pause = quotaCalmInterval
	}
	k.resting = pause > quotaBusyInterval
	timer := k.timers
	n.after(max(pause, time.Duration(len(p.tallies))*quotaPausePerTally), func() {
		if timer == k.timers && k.term != 0 {
			k.startPoll()
		}
	})
}

func (k *quotaKeeper) publish() {
	k.book.Store(&quotaBook{balances: k.ledger.Balances(), full: k.quotas.record.Prefixes, activity: k.polled})
}

// QuotaUses returns the limits that have a quota, in order of prefix, each with its use if that is known. It returns nil unless this
// node leads the meta shard.
func (n *Node) QuotaUses() (uses []*pb.LimitInfo) {
	k := &n.quotas.keeper
	book := k.book.Load()
	if book == nil {
		return nil
	}
	now, unwritten := n.cfg.Env.Now(), k.activity() == book.activity
	for _, b := range book.balances {
		info := &pb.LimitInfo{Limit: api.FromLimit(b.Limit)}
		switch recorded, full := quota.FindFull(book.full, b.Limit); {
		case b.Known:
			info.Quota = &pb.QuotaUse{Keys: b.Use.Keys, Bytes: b.Use.Bytes, Full: full, Exact: b.Exact && unwritten}
			if !info.Quota.Exact {
				info.Quota.AgeSeconds = (now - b.AsOf).Seconds()
			}
		case full: // by the counts of an earlier keeper
			info.Quota = &pb.QuotaUse{Keys: recorded.Use.Keys, Bytes: recorded.Use.Bytes, Full: true}
		}
		uses = append(uses, info)
	}
	return uses
}

func (n *Node) quotaGauges() []Gauge {
	var near, full float64
	for _, info := range n.QuotaUses() {
		switch limitstatus.Of(info) {
		case limitstatus.Full:
			full++
		case limitstatus.Near:
			near++
		}
	}
	return []Gauge{
		{"quotas_near",
			"Number of prefixes that use at least 80% of a quota but are not full. Counted only by the meta " +
				"shard's leader.", near},
		{"quotas_full",
			"Number of prefixes that have reached a quota and reject new keys. Counted only by the meta shard's " +
				"leader.", full},
	}
}
