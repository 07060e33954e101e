package standby

// A standby keeps the keys that its source has pinned to a locality in that locality. Pins have no revisions, and a
// poll would miss one that is set just before its first key. So the source's pins are read after a row was written
// there, and before the standby gets it. One read covers all revisions that the source had by then, so a standby that
// catches up does not pay a round trip for each piece. The standby's nodes then stage such a row inside its locality
// (node/standbykeeper/deposit.go).
//
// The record lists the pins that are copies. They change and go with the source's, and the standby's own stay.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
)

// sourcePins is what a session knows of its source's pins. Only the task that writes pieces uses it.
type sourcePins struct {
	wanted   *pins.Set
	present  *pins.Set      // all of the standby's, when it was last found to have those
	covered  shard.Revision // the source had it before wanted was read
	copiedAt time.Time      // when the standby was last found to have them
	inside   bool           // the standby's replicas have been found inside them
}

func (*etcd) listPins(context.Context) (*pins.Set, error) { return nil, nil }

func (c *Cluster) listPins(ctx context.Context) (*pins.Set, error) {
	set, err := pins.FromResponse(c.nodes.ListPins(ctx, &kiloraftpb.ListPinsRequest{WithoutStatus: true}))
	if err != nil {
		return nil, fmt.Errorf("read the source's pins: %w", err)
	}
	return set, nil
}

func (c *Cluster) target() bulkload.Target { return bulkload.Target{Admin: c.admin, Cluster: c.nodes} }

// checkPins fails if the standby cannot have the source's pins. It changes nothing.
func checkPins(ctx context.Context, cfg Config, source Source, status *pb.Status) error {
	if cfg.SkipPins {
		return nil
	}
	wanted, err := source.listPins(ctx)
	if err == nil {
		_, err = planPins(ctx, cfg.Standby, wanted, status)
	}
	return advisePins(err)
}

func planPins(ctx context.Context, standby *Cluster, wanted *pins.Set, status *pb.Status) (bulkload.PinPlan, error) {
	copied := copiedPins(status)
	if wanted == nil && len(copied) == 0 {
		return bulkload.PinPlan{}, nil
	}
	return standby.target().PlanPins(ctx, wanted, copied)
}

func copiedPins(status *pb.Status) (copied []*pins.Pin) {
	for _, m := range status.Record.Pins.GetPins() {
		copied = append(copied, pins.FromProto(m))
	}
	return copied
}

func advisePins(err error) error {
	if errors.Is(err, bulkload.ErrPins) {
		return fmt.Errorf("%w; to let the standby keep the source's pinned keys on any node, pass --skip-pins", err)
	}
	return err
}

// awaitPins returns when the standby may get some rows.
func (s *session) awaitPins(ctx context.Context, rows []shard.Row) error {
	var newest shard.Revision
	for _, row := range rows {
		newest = max(newest, row.Revision)
	}
	if newest > s.pins.covered || time.Since(s.pins.copiedAt) >= pollInterval {
		if err := s.syncPins(ctx, newest); err != nil {
			return err
		}
	}
	if s.pins.inside || !slices.ContainsFunc(rows, s.pins.binds) {
		return nil
	}
	s.cfg.Log.Info("waiting until the replicas of pinned prefixes are inside their localities")
	awaited, err := s.pins.withDeposits()
	if err == nil {
		err = s.cfg.Standby.target().AwaitPins(ctx, awaited)
	}
	s.pins.inside = err == nil
	return advisePins(err)
}

// withDeposits returns the wanted pins, and one for each place outside their prefixes where their rows are staged.
// There is such a place if a shorter prefix of the standby's own stands in for a copy.
func (p *sourcePins) withDeposits() (all *pins.Set, err error) {
	all = p.wanted
	for _, w := range p.wanted.All() {
		outer := p.present.Enclosing(w.Prefix)
		if w.Locality == "" || p.present.Find(w.Prefix) != nil || outer == nil {
			continue
		}
		deposits := &pins.Pin{Prefix: string(standbykeeper.DepositPrefix(p.present, outer)), Locality: outer.Locality}
		if all, err = all.With(deposits); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// binds reports whether a row's key is pinned to a locality.
func (p *sourcePins) binds(row shard.Row) bool {
	i, _ := p.wanted.Locate(shard.Span{Start: row.Key, End: row.Key})
	return i != pins.None && p.wanted.Binding(p.wanted.All()[i]) != nil
}

// syncPins gives the standby the source's pins, and does not wait for placement. known is a revision that the
// source already has.
func (s *session) syncPins(ctx context.Context, known shard.Revision) error {
	if s.cfg.SkipPins {
		return nil
	}
	covered := max(known, s.pins.covered, shard.Revision(s.asked.Load()))
	wanted, err := s.source.listPins(ctx)
	if err != nil {
		return err
	}
	changed := !wanted.Equal(s.pins.wanted)
	if changed || time.Since(s.pins.copiedAt) >= pollInterval {
		plan, err := planPins(ctx, s.cfg.Standby, wanted, s.status())
		if err == nil {
			err = s.copyPins(ctx, plan)
		}
		if err != nil {
			return advisePins(err)
		}
		s.pins.inside = s.pins.inside && !changed && len(plan.Set) == 0
		s.pins.wanted, s.pins.present, s.pins.copiedAt = wanted, plan.After, time.Now()
	}
	s.pins.covered = covered
	return nil
}

// copyPins records a copy before it is set, and forgets it after it is gone. So the process may fail in between.
func (s *session) copyPins(ctx context.Context, plan bulkload.PinPlan) error {
	if len(plan.Set)+len(plan.Remove) > 0 {
		if _, err := s.ask(ctx); err != nil { // a wiped source must not release the keys
			return err
		}
		if err := s.history.confirm(ctx, s.status()); err != nil {
			return err
		}
		if err := s.recordPins(append(copiedPins(s.status()), plan.Set...)); err != nil {
			return err
		}
		if err := s.cfg.Standby.target().SetPins(ctx, plan); err != nil {
			return err
		}
	}
	for _, pin := range plan.Set {
		s.cfg.Log.Info("copied a pin of the source", "pin", pin.Subject(), "locality", string(pin.Locality))
	}
	for _, pin := range plan.Remove {
		s.cfg.Log.Info("removed a pin that the source no longer has", "pin", pin.Subject())
	}
	isOwn := func(p *pins.Pin) bool { return !bulkload.IsCopy(p, plan.Wanted.Find(p.Prefix)) }
	return s.recordPins(slices.DeleteFunc(slices.Clone(plan.After.All()), isOwn))
}

// recordPins does nothing below cluster version 16, where all pins count as the standby's own.
func (s *session) recordPins(copied []*pins.Pin) error {
	list := &pb.Pins{}
	for i, p := range copied {
		if !slices.ContainsFunc(copied[:i], func(other *pins.Pin) bool { return bulkload.IsCopy(p, other) }) {
			list.Pins = append(list.Pins, &kiloraftpb.Pin{Prefix: []byte(p.Prefix), Locality: string(p.Locality)})
		}
	}
	status := s.status()
	same := slices.EqualFunc(list.Pins, status.Record.Pins.GetPins(), func(a, b *kiloraftpb.Pin) bool {
		return proto.Equal(a, b)
	})
	if same || api.ToClusterVersion(status.ClusterVersion) < clusterversion.V16 {
		return nil
	}
	return s.advance(&pb.AdvanceRequest{Change: &pb.AdvanceRequest_Pins{Pins: list}})
}
