package admin

import (
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// pinProblemsMax is the number of pins that a status names as problems. One lost node may be in all of them.
const pinProblemsMax = 3

// reportedPins returns the pins that placement follows. A driver that has just started reports none.
func (v *clusterView) reportedPins() *pins.Set {
	if infos := v.placement().GetPins(); v.pins == nil && len(infos) > 0 {
		v.pins, _ = pins.FromInfos(infos) // placement reports only valid ones
	}
	return v.pins
}

// pinProblems describes the pins that something keeps from being met.
func (v *clusterView) pinProblems() (problems []string) {
	for _, info := range v.placement().GetPins() {
		if info.Obstacle != "" {
			problems = append(problems,
				fmt.Sprintf("the pin of %s is %s", pins.FromProto(info.Pin).Subject(), pins.StatusText(info)))
		}
	}
	if more := len(problems) - pinProblemsMax; more > 0 {
		return append(problems[:pinProblemsMax],
			words.Plural(more, "more pin")+" not met; run `kiloraft placement pins`")
	}
	return problems
}

// factorOf returns the replication factor of a shard, which its pin may have lowered.
func (v *clusterView) factorOf(sh *pb.ShardInfo) int {
	factor, pin := v.limits().ReplicationFactor, v.reportedPins().Of(spanOf(sh))
	if pin == nil || !pin.AcceptLowerTolerance {
		return factor
	}
	inside := 0
	for id := range v.nodes {
		stays := v.mayVote(id) && v.states[id] < shard.Decommissioning
		if stays && meta.InLocality(v.locality(shard.NodeID(id)), pin.Locality) {
			inside++
		}
	}
	return placement.PinnedFactor(pin, factor, inside)
}

// pinTolerances returns what the shards of pins survive, if that is less than the other shards do, or the operator has
// accepted that it may be.
func (v *clusterView) pinTolerances() (tolerances []*pb.PinTolerance) {
	set := v.reportedPins()
	if set == nil {
		return nil
	}
	byPin := map[*pins.Pin][]*pb.ShardInfo{}
	for _, sh := range v.shards() {
		pin := set.Of(spanOf(sh))
		byPin[pin] = append(byPin[pin], sh)
	}
	others := v.toleranceOf(byPin[nil])
	for _, pin := range set.All() {
		if len(byPin[pin]) == 0 {
			continue
		}
		own := v.toleranceOf(byPin[pin])
		needed := func(locality string) bool { return !slices.Contains(own.Localities, locality) }
		if pin.AcceptLowerTolerance || own.Nodes < others.Nodes || slices.ContainsFunc(others.Localities, needed) {
			tolerances = append(tolerances, &pb.PinTolerance{Pin: pin.Proto(), MayFail: own})
		}
	}
	return tolerances
}
