package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client/leasedkey"
	"github.com/kiloraft/kiloraft/shard"
)

// errDoubt: following might erase the only copy of some writes. Config.TrustedPosition overrides it.
var errDoubt = errors.New("the source may have been rolled back")

func isRefusal(err error) bool { return errors.Is(err, ErrOtherHistory) || errors.Is(err, errDoubt) }

// doubtf returns nil if the operator has decided for the source.
func (h *history) doubtf(position shard.Revision, format string, args ...any) error {
	if position == h.cfg.TrustedPosition {
		return nil
	}
	overwrite := fmt.Sprintf("overwrite the standby with `kiloraft standby run --trust-source-at %d`", position)
	return refusalf(errDoubt, overwrite, format, args...)
}

// compare reads both clusters whole. Equal keys at the position prove the history. suspicion is what else speaks
// against the source, or "".
func (h *history) compare(ctx context.Context, status *pb.Status, suspicion string) error {
	position := positionOf(status)
	h.cfg.Log.Info("comparing all keys, because the source may have restarted", "position", uint64(position))
	standby := h.cfg.Standby.cursorAt(nil, position)
	all := scan{cfg: h.cfg, source: h.source, choose: fixedRevision(position)}
	err := all.run(ctx, func(p page) error { return standby.expect(ctx, p) })
	if isCompacted(err) {
		err = h.compareWithNewest(ctx, status, suspicion)
	}
	if err != nil {
		return err
	}
	return h.compareAccess(ctx, status)
}

// compareWithNewest judges a source that has compacted the position. It may have deleted a key that it lacks, or never
// have had it. It has had the key if it still has a write that the standby got with that key or later.
func (h *history) compareWithNewest(ctx context.Context, status *pb.Status, suspicion string) error {
	leases, err := h.cfg.Standby.listLeases(ctx)
	if err != nil {
		return err
	}
	position := positionOf(status)
	away := time.Duration(status.Now - max(status.Record.Position.GetTime(), status.Record.Continuity.GetTime()))
	var shared shard.Revision // of the last write that both have
	var lacked shard.Row      // the youngest key that only the standby has
	standby := h.cfg.Standby.cursorAt(nil, position)
	all := scan{cfg: h.cfg, source: h.source, choose: revisionsFrom(h.source, position)}
	err = all.run(ctx, func(p page) error {
		return standby.join(ctx, p, func(theirs, ours shard.Row) error {
			switch {
			case sameRow(theirs, ours):
				shared = max(shared, ours.Revision)
			case !canFollow(ours, theirs, position, p.at):
				return differedAt(position)
			case theirs.CreateRevision == ours.CreateRevision:
				shared = max(shared, ours.CreateRevision)
			case theirs.Key == nil && ours.CreateRevision > lacked.CreateRevision && !leases.isExpendable(ours, away):
				lacked = shard.Row{KeyMeta: ours.KeyMeta}
			}
			return nil
		})
	})
	if suspicion == "" && lacked.CreateRevision > shared {
		suspicion = fmt.Sprintf("there is no evidence that it ever had the key that was created at revision %d",
			lacked.CreateRevision)
	}
	if err != nil || suspicion == "" {
		return err
	}
	return h.doubtf(position, "it has compacted the standby's position, and %s", suspicion)
}

// expirySlack allows for the age of the record's times, and for the duration of a comparison.
const expirySlack = time.Minute

// isExpendable reports whether a source may lack a key without proof that it had it: the key is meant to vanish with
// its holder, or its whole time to live has passed while the standby was away.
func (s leaseSet) isExpendable(row shard.Row, away time.Duration) bool {
	lease := s[uint64(row.Lease)]
	if lease == nil {
		return false
	}
	ttl := time.Duration(lease.TtlNanos)
	return lease.Ending || ttl <= away+expirySlack || leasedkey.MayHaveHolder(row.Key[1:], row.Lease, ttl)
}

// compareAccess notices a source that has lost only users or limits. Users have a revision of their own.
func (h *history) compareAccess(ctx context.Context, status *pb.Status) error {
	position := positionOf(status)
	h.source.forgetAccess()
	ours, err := h.cfg.Standby.access(ctx, 0) // first, because another process may be feeding it
	theirs, sourceErr := h.source.access(ctx, 0)
	if err = cmp.Or(sourceErr, err); err != nil {
		return err
	}
	for _, limit := range ours.Limits {
		same := func(l *kiloraftpb.Limit) bool { return bytes.Equal(l.Prefix, limit.Prefix) && l.User == limit.User }
		if !theirs.KeepLimits && !slices.ContainsFunc(theirs.Limits, same) {
			return h.doubtf(position, "it is missing a limit that the standby has")
		}
	}
	users, err := newPolicies(h.source, status.Record, theirs, ours)
	if err != nil || users.canFollow() {
		return err
	}
	if e, ok := h.source.(*etcd); ok && users.source.Revision == 0 { // its last user may have been deleted
		if users.source.Revision, err = e.UsersRevision(ctx); err != nil || users.canFollow() {
			return err
		}
	}
	return h.doubtf(position, "its users and roles are older than the standby's, or have diverged from them")
}

func differedAt(at shard.Revision) error {
	return otherHistoryf("a key differed at revision %d", at)
}
