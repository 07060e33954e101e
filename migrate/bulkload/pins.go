package bulkload

// Keys that their source has pinned to a locality must not reach a replica outside it. So a restore or a standby takes
// three steps before it writes such a key:
//
//	PlanPins   finds the pins that the target lacks, and refuses if it cannot have them; nothing is changed
//	SetPins    records them
//	AwaitPins  waits until the prefixes have shards of their own, with all replicas inside
//
// From then on placement keeps the replicas there. Pins to nodes are not copied, because an ID means another machine in
// another cluster. A pin of the target's own is never changed: it may be what keeps other keys in their locality.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// obstacleWait is how long a pin may have an obstacle before AwaitPins gives up. It outlasts the restart of a node.
const obstacleWait = 30 * time.Second

// ErrPins: no key of a pinned prefix was written. The error's text says how to make the cluster fit the pin.
var ErrPins = errors.New("pinned keys would leave their locality")

// PinPlan is the changes that give a target the locality pins of a source.
type PinPlan struct {
	Wanted      *pins.Set // the source's pins, also those to nodes
	Set, Remove []*pins.Pin
	After       *pins.Set // all pins of the target once the changes are made
}

// ListPins returns the target's pins.
func (t Target) ListPins(ctx context.Context) (*pins.Set, error) {
	set, err := pins.FromResponse(Call(ctx, t, t.Cluster.ListPins, &pb.ListPinsRequest{WithoutStatus: true}))
	if err != nil {
		return nil, fmt.Errorf("list the cluster's pins: %w", err)
	}
	return set, nil
}

// PlanPins changes nothing, and may fail with ErrPins. copied has the prefixes and localities of the pins that the
// target has from this source. Only these are replaced or removed.
func (t Target) PlanPins(ctx context.Context, wanted *pins.Set, copied []*pins.Pin) (PinPlan, error) {
	present, err := t.ListPins(ctx)
	if err != nil {
		return PinPlan{}, err
	}
	plan, err := planPins(wanted, present, copied)
	if err != nil || len(plan.Set) == 0 {
		return plan, err
	}
	err = t.awaitPlacement(ctx, func() (int, error) { // a new cluster may not have the locality's nodes yet
		s, err := Call(ctx, t, t.Cluster.Status, &pb.StatusRequest{})
		return len(s.GetJoining()), err
	})
	for i := 0; i < len(plan.Set) && err == nil; i++ {
		if plan.Set[i], err = t.fitPin(ctx, plan.Set[i]); err == nil {
			plan.After, err = plan.After.With(plan.Set[i])
		}
	}
	return plan, err
}

func planPins(wanted, present *pins.Set, copied []*pins.Pin) (plan PinPlan, err error) {
	plan.Wanted = wanted
	var kept []*pins.Pin
	for _, p := range present.All() {
		isCopy := slices.ContainsFunc(copied, func(c *pins.Pin) bool { return IsCopy(p, c) })
		switch w := wanted.Find(p.Prefix); {
		case !isCopy || IsCopy(p, w):
			kept = append(kept, p)
		case w == nil || w.Locality == "":
			plan.Remove = append(plan.Remove, p)
		}
	}
	own, err := pins.NewSet(kept...)
	if err != nil {
		return plan, err
	}
	for _, p := range kept {
		w := cmp.Or(wanted.Find(p.Prefix), wanted.Enclosing(p.Prefix))
		if w != nil && w.Prefix == p.Prefix && w.Locality == "" && p.Locality == "" {
			continue // both clusters have chosen nodes for these keys
		}
		if w = wanted.Binding(w); w != nil && !isWithin(p, w) {
			return plan, conflictError(w, p)
		}
	}
	for _, w := range wanted.All() {
		// An enclosing pin stands in for w, or objects to it, unless the source has a pin there or in between.
		outer := own.Enclosing(w.Prefix)
		if between := wanted.Enclosing(w.Prefix); outer != nil && between != nil && outer.Prefix <= between.Prefix {
			outer = nil
		}
		switch {
		case w.Locality == "" || own.Find(w.Prefix) != nil || (outer != nil && isWithin(outer, w)):
			// There is nothing to set.
		case outer != nil && outer.Locality != "" && !isWithin(w, outer):
			return plan, conflictError(w, outer)
		default:
			p := *w
			p.Leader = 0
			plan.Set = append(plan.Set, &p)
		}
	}
	if plan.After, err = pins.NewSet(append(kept, plan.Set...)...); err != nil {
		return plan, fmt.Errorf("%w: %v", ErrPins, err)
	}
	return plan, nil
}

// IsCopy reports whether two pins keep the same prefix in the same locality. Either may be nil.
func IsCopy(a, b *pins.Pin) bool {
	return a != nil && b != nil && a.Prefix == b.Prefix && a.Locality != "" && a.Locality == b.Locality
}

// isWithin reports whether a pin allows only nodes in the locality of another.
func isWithin(p, other *pins.Pin) bool {
	return p.Locality != "" && meta.InLocality(p.Locality, other.Locality)
}

func conflictError(wanted, own *pins.Pin) error {
	return fmt.Errorf("%w: %s must stay in %s, but this cluster pins %s to %s; to remove that pin, run `%s`",
		ErrPins, wanted.Subject(), wanted.Locality, own.Subject(), own.Where(), own.UnpinCommand())
}

// fitPin returns a pin that the target accepts. Only the place of the replicas is worth a refusal, so it may lack its
// leaders' locality.
func (t Target) fitPin(ctx context.Context, pin *pins.Pin) (*pins.Pin, error) {
	err := t.setPin(ctx, pin, true)
	if !errors.Is(err, ErrPins) || pin.LeaderLocality == "" {
		return pin, err
	}
	anyLeader := *pin
	anyLeader.LeaderLocality = ""
	return &anyLeader, t.setPin(ctx, &anyLeader, true)
}

func (t Target) setPin(ctx context.Context, pin *pins.Pin, dryRun bool) error {
	_, err := Call(ctx, t, t.Admin.SetPin, &pb.SetPinRequest{Pin: pin.Proto(), DryRun: dryRun})
	if status.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%w: this cluster is too old to pin %s; upgrade it", ErrPins, pin.Subject())
	}
	if _, refused := errors.AsType[*shard.InvalidError](err); refused {
		return fmt.Errorf("%w: %v; start nodes with --locality %s, or set the pin yourself, starting from `%s`",
			ErrPins, err, pin.Locality, pin.Command())
	}
	return err
}

// SetPins makes the changes of a plan. It removes pins last, so no key is without one in between.
func (t Target) SetPins(ctx context.Context, plan PinPlan) error {
	for _, pin := range plan.Set {
		if err := t.setPin(ctx, pin, false); err != nil {
			return err
		}
	}
	for _, pin := range plan.Remove {
		if _, err := Call(ctx, t, t.Admin.RemovePin, &pb.RemovePinRequest{Prefix: []byte(pin.Prefix)}); err != nil {
			return fmt.Errorf("remove the pin of %s: %w", pin.Subject(), err)
		}
	}
	return nil
}

// AwaitPins returns when the keys of the wanted locality pins can be written. It waits for as long as placement is
// moving their shards, and fails with ErrPins if placement cannot.
//
// It asks for less than pins.IsMet. A pinned node that is down, or a leader in the wrong place, exports no key.
func (t Target) AwaitPins(ctx context.Context, wanted *pins.Set) error {
	if !slices.ContainsFunc(wanted.All(), func(p *pins.Pin) bool { return p.Locality != "" }) {
		return nil
	}
	for unobstructed := time.Now(); ; {
		asked := time.Now()
		switch inside, obstacle, err := t.inspectPins(ctx, wanted); {
		case inside || err != nil:
			return err
		case obstacle == "":
			unobstructed = time.Now()
		case time.Since(unobstructed) > min(obstacleWait, t.patience()):
			return fmt.Errorf("%w: %s; see `kiloraft placement pins`", ErrPins, obstacle)
		}
		if err := retry.Sleep(ctx, max(pollInterval, 2*time.Since(asked))); err != nil {
			return err
		}
	}
}

// inspectPins reads the shards after placement has reported the pins, from when on it adds no replica outside them.
func (t Target) inspectPins(ctx context.Context, wanted *pins.Set) (inside bool, obstacle string, err error) {
	listed, err := Call(ctx, t, t.Cluster.ListPins, &pb.ListPinsRequest{})
	present, err := pins.FromResponse(listed, err)
	if err != nil {
		return false, "", err
	}
	if slices.ContainsFunc(listed.GetPins(), func(info *pb.PinInfo) bool { return !info.Known }) {
		return false, "placement has not reported the pins", nil
	}
	switch plan, err := planPins(wanted, present, nil); {
	case err != nil:
		return false, "", err
	case len(plan.Set) > 0:
		return false, "", fmt.Errorf("%w: the pin of %s was removed meanwhile", ErrPins, plan.Set[0].Subject())
	}
	nodes, err := Call(ctx, t, t.Cluster.ListNodes, &pb.ListNodesRequest{})
	if err != nil {
		return false, "", err
	}
	shards, err := Call(ctx, t, t.Cluster.ListShards, &pb.ListShardsRequest{})
	if err != nil {
		return false, "", err
	}
	if hasGap(shards.Shards) {
		return false, "some shards are not reported by any node", nil
	}
	outside := findOutside(wanted, present, nodes.Nodes, shards.Shards)
	for _, info := range listed.Pins {
		if pin := present.Find(string(info.Pin.GetPrefix())); outside[pin] && info.Obstacle != "" {
			obstacle = cmp.Or(obstacle, fmt.Sprintf("the pin of %s is %s", pin.Subject(), pins.StatusText(info)))
		}
	}
	return len(outside) == 0, obstacle, nil
}

// hasGap reports whether some keys are in none of the shards, which are in key order.
func hasGap(shards []*pb.ShardInfo) bool {
	covered := shard.UserSpan().Start
	for _, s := range shards {
		if bytes.Compare(s.Descriptor_.GetStart(), covered) > 0 {
			return true
		}
		covered = shard.MaxKey(covered, s.Descriptor_.GetEnd())
	}
	return bytes.Compare(covered, shard.UserSpan().End) < 0
}

// findOutside returns the present pins of the shards that cannot take their wanted keys yet: they have to be split, or
// have a replica outside the wanted locality, on a node that their pin does not name.
func findOutside(wanted, present *pins.Set, nodes []*pb.NodeInfo, shards []*pb.ShardInfo) map[*pins.Pin]bool {
	localities := map[uint64]shard.Locality{}
	for _, n := range nodes {
		localities[n.Id] = shard.Locality(n.Locality)
	}
	outside := map[*pins.Pin]bool{}
	for _, s := range shards {
		span := shard.Span{Start: s.Descriptor_.GetStart(), End: s.Descriptor_.GetEnd()}
		_, boundaries := present.Locate(span)
		wanted.Parts(span, func(i int, part shard.Span) {
			binding, own := wanted.Binding(wanted.All()[i]), present.Of(part)
			isOutside := func(r *pb.Replica) bool {
				isNamed := own != nil && slices.Contains(own.Nodes, shard.NodeID(r.Node))
				return !isNamed && !meta.InLocality(localities[r.Node], binding.Locality)
			}
			if binding != nil && (len(boundaries) > 0 || slices.ContainsFunc(s.Descriptor_.GetReplicas(), isOutside)) {
				present.Parts(part, func(k int, _ shard.Span) { outside[present.All()[k]] = true })
			}
		})
	}
	return outside
}
