package doctor

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
)

// pinFindingsMax is the number of pins that get a finding of their own. One lost node may be in all of them.
const pinFindingsMax = 10

// checkPins finds the pins that are not met. Those whose shards are on their way are only notes, and come last.
func checkPins(s *clusterState) (found []Finding) {
	var moving []Finding
	for _, info := range s.pins {
		if info.UnmetShards == 0 {
			continue
		}
		pin := pins.FromProto(info.Pin)
		f := Finding{Severity: Note, About: pin.Subject(),
			What: fmt.Sprintf("its pin to %s is %s", pin.Where(), pins.StatusText(info))}
		if info.Obstacle == "" {
			moving = append(moving, f)
			continue
		}
		f.Severity, f.Doing = Warning, "its shards use other nodes if they must, and return when they can"
		if pin.Locality != "" && upgrade.Of(s.now.GetNodeInfos()).Cluster.Active >= clusterversion.V16 {
			f.Doing = "its shards get no replica outside the locality, so a repair waits for a node there"
		}
		f.Todo = fmt.Sprintf("remove the cause, or run `%s`", pin.UnpinCommand())
		if moved := s.pinWithout(pin, s.unusableNodes()); moved != nil {
			f.Todo = fmt.Sprintf("remove the cause, choose other nodes with `%s`, or run `%s`",
				moved.Command(), pin.UnpinCommand())
		}
		if s.paused() {
			f.Doing, f.Todo = "", "run `kiloraft placement resume`"
		}
		found = append(found, f)
	}
	if found = append(found, moving...); len(found) <= pinFindingsMax {
		return found
	}
	return append(found[:pinFindingsMax], Finding{Severity: found[pinFindingsMax].Severity, About: "cluster",
		What: words.Plural(len(found)-pinFindingsMax, "more pin") + " not met", Todo: "run `kiloraft placement pins`"})
}

// exposedPinFinding is for a pin whose shards need an area, as they do after a further zone or region has joined.
func exposedPinFinding(pin *pins.Pin, area string) Finding {
	accepted := *pin
	accepted.AcceptLowerTolerance = true
	return Finding{Severity: Warning, About: pin.Subject(),
		What: fmt.Sprintf("it is pinned to %s, and losing %s would make it unavailable, although a safer placement is "+
			"possible", pin.Where(), area),
		Todo: fmt.Sprintf("if this persists, change the pin, or accept this with `%s`", accepted.Command())}
}

// isPinned reports whether a pin includes a node, which may then have more than its share.
func (s *clusterState) isPinned(node uint64) bool {
	return slices.ContainsFunc(s.pins, func(info *pb.PinInfo) bool { return slices.Contains(info.Nodes, node) })
}
