package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/auth"
	pb "github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// errDoubt: following might erase the only copy of some writes. Config.TrustedPosition overrides it.
var errDoubt = errors.New("the source may have gone back in time")

func isRefusal(err error) bool { return errors.Is(err, ErrOtherHistory) || errors.Is(err, errDoubt) }

// doubtf returns nil if the operator has decided for the source.
func (h *history) doubtf(position shard.Revision, format string, args ...any) error {
	if position == h.cfg.TrustedPosition {
		return nil
	}
	return fmt.Errorf("%w: %s; the standby keeps its keys for `promote --accept-loss`; to overwrite them with the "+
		"source's, give `standby run` the flag --trust-source-at %d", errDoubt, fmt.Sprintf(format, args...), position)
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
		err = h.compareWithNewest(ctx, position, suspicion)
	}
	if err != nil {
		return err
	}
	return h.compareAccess(ctx, position)
}

// compareWithNewest judges a source that has compacted the position. It may have deleted a key that it lacks, or never
// have had it. It has had the key if it still has a write that the standby got with that key or later. Keys with a
// lease need no such proof: they are meant to vanish when their owner loses the cluster.
func (h *history) compareWithNewest(ctx context.Context, position shard.Revision, suspicion string) error {
	var shared shard.Revision // of the last write that both have
	var lacked shard.Row      // the youngest key that only the standby has
	standby := h.cfg.Standby.cursorAt(nil, position)
	all := scan{cfg: h.cfg, source: h.source, choose: revisionsFrom(h.source, position)}
	err := all.run(ctx, func(p page) error {
		return standby.join(ctx, p, func(theirs, ours shard.Row) error {
			switch {
			case sameRow(theirs, ours):
				shared = max(shared, ours.Revision)
			case !canFollow(ours, theirs, position, p.at):
				return differedAt(theirs, ours, position)
			case theirs.CreateRevision == ours.CreateRevision:
				shared = max(shared, ours.CreateRevision)
			case theirs.Key == nil && ours.Lease == 0 && ours.CreateRevision > lacked.CreateRevision:
				lacked = shard.Row{Key: bytes.Clone(ours.Key), KeyMeta: ours.KeyMeta}
			}
			return nil
		})
	})
	if suspicion == "" && lacked.CreateRevision > shared {
		suspicion = "nothing shows that it ever had the key " + shard.AbbreviateKey(lacked.Key)
	}
	if err != nil || suspicion == "" {
		return err
	}
	return h.doubtf(position, "it has compacted the standby's position, and %s", suspicion)
}

// compareAccess notices a source that has lost only users or limits. Users have a revision of their own.
func (h *history) compareAccess(ctx context.Context, position shard.Revision) error {
	h.source.forgetAccess()
	ours, err := h.cfg.Standby.access(ctx, 0) // first, because another process may be feeding it
	theirs, sourceErr := h.source.access(ctx, 0)
	if err = cmp.Or(sourceErr, err); err != nil {
		return err
	}
	for _, limit := range ours.Limits {
		same := func(l *kiloraftpb.Limit) bool { return bytes.Equal(l.Prefix, limit.Prefix) && l.User == limit.User }
		if !theirs.KeepLimits && !slices.ContainsFunc(theirs.Limits, same) {
			return h.doubtf(position, "it lacks a limit that the standby has")
		}
	}
	if samePolicy(theirs.Policy, ours.Policy) {
		return nil
	}
	source, sourceErr := auth.DecodeExport(theirs.Policy)
	standby, err := auth.DecodeExport(ours.Policy)
	if err = cmp.Or(sourceErr, err); err != nil || source.Revision > standby.Revision {
		return err
	}
	return h.doubtf(position, "its users and roles differ from the standby's, and are not newer")
}

func differedAt(theirs, ours shard.Row, at shard.Revision) error {
	return otherHistoryf("%s differed at revision %d", shard.AbbreviateKey(shard.MaxKey(theirs.Key, ours.Key)), at)
}
