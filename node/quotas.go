package node

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/quota"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/shard"
)

// quotas makes a node obey the quotas; package quota explains them. Every node answers the polls of the meta shard's leader
// (quota_keeper.go), follows the record of full prefixes, and hands its store the guard. Without quotas it reads and sends nothing.
//
// A poll names the record's sequence number, so a node reads a change at once. It also reads when its replica of the meta shard
// has changed, and after fullPrefixesInterval in case it gets no polls.
//
// A node that starts with quotas lets puts to their prefixes wait for the first read. Otherwise each restart would open the full
// ones for a moment. That costs no availability: a put needs the meta shard for its revision.
//
// The node's queue owns the fields, except the atomic ones.
type quotas struct {
	node   *Node
	set    *limits.Set
	any    bool // of the limits is a quota
	keeper quotaKeeper

	record      catalog.FullPrefixes
	sequence    atomic.Uint64 // of record
	waiting     bool          // for the first read
	busy        bool          // with a read or a write of the record; one at a time keeps their results in order
	stale       bool          // the record is to be read again
	readAt      time.Duration
	readVersion uint64 // Node.metaVersion before the last read

	exceeded map[string]incident.Condition // by prefix, for the log
}

const fullPrefixesInterval = 10 * time.Second

// init is called before the store has a replica.
func (q *quotas) init(n *Node) {
	q.node, q.keeper.quotas = n, q
	q.set = n.limits.Current()
	q.any = hasQuota(q.set)
	q.waiting, q.stale = q.any, true
	q.setGuard()
}

// start follows the limits from now on. It runs on the node's queue, like the changes of the limits. So a raised limit applies
// before its change returns.
func (q *quotas) start() {
	q.node.limits.Subscribe(func(set *limits.Set) {
		if set != q.set {
			q.setLimits(set)
			q.tick()
		}
	})
}

func hasQuota(set *limits.Set) bool {
	for _, l := range set.Prefixes() {
		if l.HasQuota() {
			return true
		}
	}
	return false
}

// tick is called twice a second, and when something has changed.
func (q *quotas) tick() {
	if q.any || len(q.record.Prefixes) > 0 {
		q.readIfDue()
	}
	q.keeper.tick()
}

func (q *quotas) setLimits(set *limits.Set) {
	hadAny := q.any
	q.set, q.any, q.stale = set, hasQuota(set), true
	q.setGuard()
	q.keeper.limitsChanged()
	if hadAny && !q.any {
		q.node.store.Tally(nil) // ends the counts
	}
}

func (q *quotas) setGuard() {
	if q.waiting {
		q.node.store.SetQuotaGuard(quota.NewWaitingGuard(q.set))
		return
	}
	q.node.store.SetQuotaGuard(quota.NewGuard(q.set, q.record.Prefixes))
}

func (q *quotas) readIfDue() {
	n := q.node
	now, version := n.cfg.Env.Now(), n.metaVersion()
	if q.busy || !q.stale && version == q.readVersion && now < q.readAt+fullPrefixesInterval {
		return
	}
	q.busy, q.stale, q.readAt, q.readVersion = true, false, now, version
	n.maintenance.catalog.ReadFullPrefixes(q.received)
}

// replace writes the record, unless it has changed since this node read it.
func (q *quotas) replace(prefixes []quota.Full) {
	q.busy = true
	q.node.maintenance.catalog.ReplaceFullPrefixes(q.record.Sequence, prefixes, q.received)
}

// received ends a read or a write of the record.
func (q *quotas) received(record catalog.FullPrefixes, err error) {
	q.busy = false
	switch {
	case errors.Is(err, shard.ErrMalformed):
		q.node.log.Error("cannot decode the quota record; quotas are not being enforced", "err", err)
	case err != nil:
		q.node.log.Debug("full prefixes not read or not recorded", "err", err)
		q.stale = true
		return
	}
	before := q.record
	q.record, q.waiting = record, false
	q.sequence.Store(record.Sequence)
	q.setGuard()
	if record.Sequence != before.Sequence {
		q.logChanges()
		q.keeper.recordChanged()
	}
	if q.stale { // a poll has named a later change meanwhile
		q.readIfDue()
	}
}

// logChanges names the prefixes on every node, because etcd's error cannot.
func (q *quotas) logChanges() {
	exceeded := map[string]incident.Condition{}
	for _, l := range q.set.Prefixes() {
		f, isFull := quota.FindFull(q.record.Prefixes, l)
		if !isFull {
			continue
		}
		condition := q.exceeded[l.Prefix]
		if !condition.Active() {
			q.node.log.Warn("database space exceeded: a prefix has reached its quota; rejecting new keys under it",
				"prefix", shard.FormatUserKey([]byte(l.Prefix)), "keys", f.Use.Keys, "keys_quota", l.Keys,
				"bytes", f.Use.Bytes, "bytes_quota", l.Bytes, condition.Begin(q.node.clock(), 0))
		}
		exceeded[l.Prefix] = condition
		delete(q.exceeded, l.Prefix)
	}
	for _, prefix := range slices.Sorted(maps.Keys(q.exceeded)) { // their quotas may have been raised or removed
		condition := q.exceeded[prefix]
		q.node.log.Info("a prefix is below its quota again; accepting new keys",
			"prefix", shard.FormatUserKey([]byte(prefix)), condition.End(q.node.cfg.Env.Now()))
	}
	q.exceeded = exceeded
}

// answer answers a poll. It is safe for concurrent use.
func (q *quotas) answer(poll *pb.QuotaPoll) *pb.NodeReportResponse {
	n := q.node
	if poll.FullSequence != q.sequence.Load() {
		n.queue.Submit(func() {
			q.stale = true
			q.readIfDue()
		})
	}
	id := n.cfg.Identity
	report := &pb.NodeReportResponse{ClusterId: id.Cluster[:], Node: &pb.NodeInfo{Id: uint64(id.Node)}}
	for _, t := range n.store.Tally(toSegments(poll.Segments)) {
		report.QuotaTallies = append(report.QuotaTallies, fromTally(&t))
	}
	return report
}

func fromSegments(segments []quota.Segment) (out []*pb.QuotaSegment) {
	for _, s := range segments {
		out = append(out, &pb.QuotaSegment{Start: s.Span.Start, End: s.Span.End, Urgent: s.Urgent})
	}
	return out
}

// toSegments leaves out a span that is empty, out of order, or not of user keys.
func toSegments(segments []*pb.QuotaSegment) (out []quota.Segment) {
	rest := shard.UserSpan()
	for _, s := range segments {
		if span := (shard.Span{Start: s.GetStart(), End: s.GetEnd()}); span.Valid() && rest.Covers(span) {
			out, rest.Start = append(out, quota.Segment{Span: span, Urgent: s.GetUrgent()}), span.End
		}
	}
	return out
}

func fromTally(t *quota.Tally) *pb.QuotaTally {
	return &pb.QuotaTally{Start: t.Span.Start, End: t.Span.End, EpochVersion: t.Version, Term: t.Term, Counted: t.Counted, Keys: t.Count.Keys, Bytes: t.Count.Bytes,
		AgeNanoseconds: int64(t.Age), VersionsWritten: t.Written.Keys, BytesWritten: t.Written.Bytes}
}

func toTally(t *pb.QuotaTally) quota.Tally {
	return quota.Tally{Span: shard.Span{Start: t.Start, End: t.End}, Version: t.EpochVersion, Term: t.Term, Counted: t.Counted, Count: quota.Use{Keys: t.Keys, Bytes: t.Bytes},
		Age: time.Duration(t.AgeNanoseconds), Written: quota.Use{Keys: t.VersionsWritten, Bytes: t.BytesWritten}}
}
