package admin

// The nodes' part of a restore. No check can rule out that a client writes to one shard while another begins. So the beginning
// is an attempt, whose outcome the record decides:
//
//	beginning   the lessor is suspended, there are no users, all shards begin   -> loading; if the cluster is used -> refused
//	refused     all shards are released                                         -> none
//	ending      the revision is advanced, all shards end                        -> finished
//
// Any number of nodes may do the work of a phase, at any time: it is repeatable, shards refuse what comes too late, and only
// one change of the record succeeds. If the caller's node fails, the meta shard's leader goes on (ContinueRestore). So a used
// cluster is never left with restoring shards, and a restored one never serves only some of its keys for long.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// spansAtOnce bounds the shards that are told of a phase at the same time.
	spansAtOnce = 64
	// leadersPoll is the time between two looks whether all shards have leaders.
	leadersPoll = 100 * time.Millisecond
	// continueTimeout bounds one attempt of ContinueRestore.
	continueTimeout = time.Minute
)

// checkUnused returns an InvalidError if the cluster has had keys, or has leases or users. It changes nothing, so a cluster in
// use never notices that somebody has aimed a restore at it.
func (s *Service) checkUnused(ctx context.Context) error {
	if err := s.checkUnwritten(ctx); err != nil {
		return err
	}
	leases, err := s.ExportLeases(ctx, &pb.ExportLeasesRequest{})
	if err != nil {
		return err
	}
	if len(leases.Leases) > 0 {
		return usedError(hasLeases)
	}
	evidence, err := s.findUsers(ctx)
	if evidence != "" {
		return usedError(evidence)
	}
	return err
}

// checkUnwritten waits until every shard has a leader. One without may be the only one that has keys, and the others would be
// restoring for as long as it is away.
func (s *Service) checkUnwritten(ctx context.Context) error {
	waiting, cancel := beforeDeadline(ctx)
	defer cancel()
	for {
		v, err := s.view(ctx, allWithKeys)
		if err != nil {
			return err
		}
		status := v.status()
		if v.lastWrite() > shard.InitialRevision {
			return usedError("it has been written to, and has about " + words.Plural(status.Keys, "key"))
		}
		if status.Leaderless == 0 && !v.metaSilent {
			return nil
		}
		select {
		case <-waiting.Done():
			return fmt.Errorf("a restore cannot start until every shard has a leader; see `kiloraft status`: %w",
				shard.ErrUnavailable)
		case <-time.After(leadersPoll):
		}
	}
}

const hasLeases = "a client has been granted a lease"

// lastWrite returns the highest revision that a user shard has reported.
func (v *clusterView) lastWrite() (last shard.Revision) {
	for _, sh := range v.shards() {
		if sh.Descriptor_.Id != uint64(shard.MetaID) {
			last = max(last, shard.Revision(sh.Revision))
		}
	}
	return last
}

// findUsers describes the cluster's users and roles, or returns "" if there are none.
func (s *Service) findUsers(ctx context.Context) (evidence string, err error) {
	view, err := await.Meta(ctx, s.cfg.Node.Policy().Read)
	if err != nil {
		return "", err
	}
	if p := view.Policy(); len(p.Users)+len(p.Roles) > 0 {
		evidence = fmt.Sprintf("it has %s and %s", words.Plural(len(p.Users), "user"), words.Plural(len(p.Roles), "role"))
	}
	return evidence, nil
}

// prepareLoading returns the record when its process may write keys, or only has to end the restore.
func (s *Service) prepareLoading(ctx context.Context, record catalog.RestoreRecord) (catalog.RestoreRecord, error) {
	id := record.ID
	record, err := s.settleRestore(ctx, record)
	switch {
	case err != nil:
		return record, err
	case record.Phase == catalog.RestoreNone:
		return record, usedError(record.Refusal)
	case record.ID != id:
		return record, shard.ErrBusy // it was refused, and another attempt has replaced the reason
	case record.Phase == catalog.RestoreFinished:
		return record, nil
	}
	v, err := s.view(ctx, allShards)
	if err != nil {
		return record, err
	}
	if v.lastWrite() > record.Threshold { // a shard has ended, so a recovery of the meta shard has taken the record back
		return s.changePhase(ctx, record, catalog.RestoreEnding, "")
	}
	// Every node must know where the history begins before a shard serves. The wait for that is spent here, not at the end.
	_, err = s.AdvanceRevision(ctx, &pb.AdvanceRevisionRequest{Revision: uint64(record.Threshold + 1)})
	return record, err
}

// ContinueRestore does the work that a restore's record leaves to the nodes, unless this node is at it. It returns at once.
func (s *Service) ContinueRestore() {
	if !s.settling.CompareAndSwap(0, 1) {
		return
	}
	go func() {
		defer s.settling.Add(-1)
		ctx, cancel := context.WithTimeout(context.Background(), continueTimeout)
		defer cancel()
		go func() {
			select {
			case <-s.cfg.Stopping:
				cancel()
			case <-ctx.Done():
			}
		}()
		record, err := await.Meta(ctx, s.cfg.Catalog.ReadRestore)
		if err == nil {
			_, err = s.settleRestore(ctx, record)
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			s.cfg.Logger.Warn("the restore is not making progress; retrying",
				"phase", record.Phase.String(), "err", err)
		}
	}()
}

// settleRestore does the work of one phase after the other, and returns the record when none is left.
func (s *Service) settleRestore(ctx context.Context, record catalog.RestoreRecord) (catalog.RestoreRecord, error) {
	s.settling.Add(1)
	defer s.settling.Add(-1)
	for record.Phase.Transient() {
		next, refusal, err := s.doPhase(ctx, &record)
		if err != nil {
			return record, err
		}
		if record, err = s.changePhase(ctx, record, next, refusal); err != nil {
			return record, err
		}
	}
	return record, nil
}

// doPhase does the work of a transient phase, and returns the next one.
func (s *Service) doPhase(ctx context.Context, r *catalog.RestoreRecord) (next catalog.RestorePhase, refusal string, err error) {
	switch r.Phase {
	case catalog.RestoreBeginning:
		if refusal, err = s.beginEverywhere(ctx, r.Restore); refusal != "" {
			return catalog.RestoreRefused, refusal, nil
		}
		return catalog.RestoreLoading, "", err
	case catalog.RestoreRefused:
		err = s.tellShards(ctx, func(span shard.Span, done func(error)) {
			s.cfg.Router.CancelRestore(r.ID, span, s.commandTimeout(), done)
		})
		if _, hasRows := errors.AsType[*shard.InvalidError](err); hasRows { // a recovery of the meta shard has taken the record back
			return catalog.RestoreLoading, "", nil
		}
		return catalog.RestoreNone, r.Refusal, err
	}
	if _, err := s.do(ctx, shard.Command{Kind: shard.KindAdvanceRevision, Revision: r.Threshold + 1}); err != nil {
		return r.Phase, "", err
	}
	return catalog.RestoreFinished, "", s.tellShards(ctx, func(span shard.Span, done func(error)) {
		s.cfg.Router.EndRestore(r.ID, span, s.commandTimeout(), done)
	})
}

// beginEverywhere suspends the lessor and makes all shards restoring. It returns a refusal if the cluster turns out to be used.
func (s *Service) beginEverywhere(ctx context.Context, restore shard.Restore) (refusal string, err error) {
	_, err = s.do(ctx, shard.Command{Kind: shard.KindDeadLeases, Leases: &shard.LeaseRequest{}})
	if err == nil {
		return hasLeases, nil
	}
	if !errors.Is(err, shard.ErrRestoring) {
		return "", err
	}
	if refusal, err = s.findUsers(ctx); refusal != "" || err != nil {
		return refusal, err
	}
	err = s.tellShards(ctx, func(span shard.Span, done func(error)) {
		s.cfg.Router.BeginRestore(restore, span, s.commandTimeout(), done)
	})
	if _, used := errors.AsType[*shard.InvalidError](err); used {
		return "a client has written to it, or a shard belongs to a restore whose record is lost", nil
	}
	return "", err
}

// changePhase moves the record on, unless somebody else has since it was read. It returns the record as it is then.
func (s *Service) changePhase(ctx context.Context, read catalog.RestoreRecord, next catalog.RestorePhase, refusal string) (catalog.RestoreRecord, error) {
	return s.changeRestore(ctx, func(r *catalog.RestoreRecord) error {
		if r.ID != read.ID || r.Phase != read.Phase {
			return nil
		}
		if r.Phase, r.Refusal, r.Updated = next, refusal, time.Now().UnixNano(); !next.Running() {
			r.Command, r.Progress.AcknowledgedKey = "", nil // nodes read the record with the settings for good
		}
		return nil
	})
}

// tellShards calls tell for spans that together cover the user keyspace. They follow the directory only so that many shards are
// told at once: the router finds all shards of a span, also those that split meanwhile.
func (s *Service) tellShards(ctx context.Context, tell func(span shard.Span, done func(error))) error {
	rows, err := await.Meta(ctx, s.cfg.Catalog.ListDirectory)
	if err != nil {
		return err
	}
	all := shard.UserSpan()
	borders := [][]byte{all.Start, all.End}
	for _, row := range rows {
		if start := row.Descriptor.Span.Start; all.Contains(start) {
			borders = append(borders, start)
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	borders = slices.CompactFunc(borders, bytes.Equal)
	return inParallel(ctx, len(borders)-1, spansAtOnce, func(i int, done func(error)) {
		tell(shard.Span{Start: borders[i], End: borders[i+1]}, done)
	})
}
