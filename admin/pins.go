package admin

import (
	"context"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// A pin is one write of one record. Placement makes its boundaries and keeps them, so no call can end halfway.

// ListPins reads the pins from the meta shard, and adds what placement reports of them.
func (s *Service) ListPins(ctx context.Context, q *pb.ListPinsRequest) (*pb.ListPinsResponse, error) {
	set, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err != nil {
		return nil, err
	}
	reported := map[string]*pb.PinInfo{}
	if set != nil && !q.WithoutStatus {
		v, err := s.view(ctx, node.ReportQuery{Placement: true})
		if err != nil {
			return nil, err
		}
		for _, info := range v.placement().GetPins() {
			reported[string(info.Pin.GetPrefix())] = info
		}
	}
	r := &pb.ListPinsResponse{}
	for _, pin := range set.All() {
		info := reported[pin.Prefix]
		if !pin.Equal(pins.FromProto(info.GetPin())) { // placement has yet to read it
			info = &pb.PinInfo{Pin: pin.Proto()}
		}
		r.Pins = append(r.Pins, info)
	}
	return r, nil
}

// SetPin checks a pin against the cluster view and records it. One that is recorded already is never refused.
func (s *Service) SetPin(ctx context.Context, q *pb.SetPinRequest) (*pb.SetPinResponse, error) {
	pin := pins.FromProto(q.Pin)
	if err := pin.Check(); err != nil {
		return nil, err
	}
	if err := s.cfg.Node.ClusterVersions().Require(pin.ClusterVersion()); err != nil {
		if pin.ClusterVersion() > clusterversion.V15 {
			return nil, invalidf("a pin", "with --accept-lower-tolerance or a locality of leaders %v", err)
		}
		return nil, invalidf("a pin", "%v", err)
	}
	before, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err != nil {
		return nil, err
	}
	after, err := before.With(pin)
	if err != nil {
		return nil, err
	}
	query := replicasOfShards(shard.MetaID)
	if q.DryRun {
		query = allShards
	}
	v, err := s.view(ctx, query)
	if err == nil && !before.Has(pin) {
		err = v.checkPin(pin)
	}
	if err != nil {
		return nil, err
	}
	r := &pb.SetPinResponse{}
	if previous := before.Find(pin.Prefix); previous != nil {
		r.Previous = previous.Proto()
	}
	if q.DryRun {
		r.Forecast, r.Boundaries = v.forecastPin(after, pin)
		return r, nil
	}
	return r, s.changePins(ctx, v, func(current *pins.Set) (*pins.Set, error) { return current.With(pin) })
}

// RemovePin removes a pin. Placement may then move its shards, and merge them with their neighbours.
func (s *Service) RemovePin(ctx context.Context, q *pb.RemovePinRequest) (*pb.RemovePinResponse, error) {
	prefix := string(q.Prefix)
	if err := pins.CheckPrefix(prefix); err != nil {
		return nil, err
	}
	before, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err != nil {
		return nil, err
	}
	r := &pb.RemovePinResponse{}
	if enclosing := before.Enclosing(prefix); enclosing != nil {
		r.Enclosing = enclosing.Proto()
	}
	removed := before.Find(prefix)
	if removed == nil {
		return r, nil
	}
	if r.Removed = removed.Proto(); q.DryRun {
		return r, nil
	}
	v, err := s.view(ctx, replicasOfShards(shard.MetaID))
	if err != nil {
		return nil, err
	}
	return r, s.changePins(ctx, v, func(current *pins.Set) (*pins.Set, error) { return current.Without(prefix) })
}

func (s *Service) changePins(ctx context.Context, v *clusterView, edit func(*pins.Set) (*pins.Set, error)) error {
	_, err := await.MetaWrite(ctx, func(done func(*pins.Set, error)) { s.cfg.Catalog.ChangePins(edit, done) })
	s.tellPlacement(v)
	return err
}

// checkPin refuses a pin that placement could not follow, or that makes its shards less safe without consent.
func (v *clusterView) checkPin(pin *pins.Pin) error {
	if v.metaSilent { // the states and localities of nodes may be missing
		return notReadyf("the meta shard did not respond in time; try again")
	}
	if why := v.pinRefusal(pin, 0); why != "" {
		return invalidf(pin.Subject(), "cannot be pinned to %s: %s; see `kiloraft node list`", pin.Where(), why)
	}
	return nil
}

// pinRefusal is placement.Plan.PinRefusal for the cluster without a node; 0: with all.
func (v *clusterView) pinRefusal(pin *pins.Pin, without uint64) string {
	nodes := slices.DeleteFunc(v.placementNodes(), func(n placement.Node) bool { return uint64(n.ID) == without })
	for i := range nodes {
		nodes[i].Learner = !v.mayVote(uint64(nodes[i].ID))
	}
	return placement.NewPlan(placement.View{Nodes: nodes}, v.limits()).PinRefusal(pin)
}

// pinsBind is placement.View.PinsBind.
func (v *clusterView) pinsBind() bool {
	return api.ToClusterVersions(v.reports[uint64(v.self)].GetNode().GetClusterVersions()).Active >= clusterversion.V16
}

// checkTargetIsPinned refuses a new replica outside the locality to which its shard is pinned.
func (s *Service) checkTargetIsPinned(ctx context.Context, v *clusterView, q *pb.ChangeReplicasRequest) error {
	if q.TargetNode == 0 || !v.pinsBind() {
		return nil
	}
	sh, err := v.shard(q.Shard)
	if err != nil {
		return err
	}
	set, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err != nil {
		return err
	}
	target := shard.NodeID(q.TargetNode)
	if pin := placement.BindingPin(set, spanOf(sh), target, v.locality(target)); pin != nil {
		return shard.InputTargetNode.Invalidf("%s; choose a node in that locality, or run `%s`",
			placement.ExclusionText(pin, target, v.locality(target)), pin.UnpinCommand())
	}
	return nil
}

// checkNotPinned refuses the decommission of a node that a pin needs. One that has begun goes on.
func (s *Service) checkNotPinned(ctx context.Context, v *clusterView, q *pb.DecommissionNodeRequest) error {
	if v.nodes[q.Node] == nil || v.states[q.Node] == shard.Decommissioning {
		return nil
	}
	set, err := await.Meta(ctx, s.cfg.Catalog.ReadPins)
	if err == nil {
		err = v.checkNoPinNeeds(set, q.Node)
	}
	if err != nil || q.Shrink {
		return err
	}
	return v.checkVotersMayLeave(set, shard.NodeID(q.Node))
}

// checkVotersMayLeave returns an error if a pinned locality has no node that could replace a voter of a node.
func (v *clusterView) checkVotersMayLeave(set *pins.Set, id shard.NodeID) error {
	if set == nil {
		return nil
	}
	f := v.newForecast()
	f.Pins = set
	f.setState(id, shard.Decommissioning)
	p := placement.NewPlan(f.View, f.limits)
	for _, s := range f.Shards {
		if why := p.WhyPinKeepsVoter(s, id); why != "" {
			return invalidf("node", "%d cannot be decommissioned: %s first", id, why)
		}
	}
	return nil
}

// checkNoPinNeeds returns an error if a pin names a node, or has a locality that would be refused without it.
func (v *clusterView) checkNoPinNeeds(set *pins.Set, id uint64) error {
	needing := slices.DeleteFunc(slices.Clone(set.All()), func(pin *pins.Pin) bool {
		return !pin.Names(shard.NodeID(id)) &&
			(pin.Locality == "" || v.pinRefusal(pin, id) == "" || v.pinRefusal(pin, 0) != "")
	})
	if len(needing) == 0 {
		return nil
	}
	pin, more := needing[0], ""
	if len(needing) > 1 {
		more = "; other pins need the node as well, see `kiloraft placement pins`"
	}
	advice := "choose other nodes with `kiloraft placement pin`"
	if !pin.Names(shard.NodeID(id)) {
		advice = "start another node in its place"
	}
	return invalidf("node", "%d cannot be decommissioned: %s is pinned to %s; first %s, or run `%s`%s",
		id, pin.Subject(), pin.Where(), advice, pin.UnpinCommand(), more)
}

// forecastPin answers a dry run of SetPin. set has the pin.
func (v *clusterView) forecastPin(set *pins.Set, pin *pins.Pin) (out *pb.Forecast, boundaries [][]byte) {
	f := v.newForecast()
	f.Pins = set
	var parts []*placement.Shard
	for _, s := range f.Shards {
		span := s.Descriptor.Span
		set.Parts(span, func(index int, partSpan shard.Span) {
			if set.All()[index] != pin {
				return
			}
			for _, key := range [][]byte{partSpan.Start, partSpan.End} {
				if span.Contains(key) && !slices.Equal(key, span.Start) {
					boundaries = append(boundaries, key[1:])
				}
			}
			part := *s
			part.Descriptor.Span, part.Progress = partSpan, slices.Clone(s.Progress)
			parts = append(parts, &part)
		})
	}
	p := placement.NewPlan(f.View, f.limits)
	out = &pb.Forecast{}
	for _, s := range parts {
		before := *s
		p.ForecastPin(s)
		out.Changes = append(out.Changes, changes(&before, s, s.Bytes)...)
	}
	if status := p.PinStatuses(parts)[slices.Index(set.All(), pin)]; status.Obstacle != "" {
		out.Waits = []string{status.Obstacle}
	}
	return out, boundaries
}
