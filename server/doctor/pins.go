package doctor

import (
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/placement/pins"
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
		f.Todo = fmt.Sprintf("remove the cause, choose other nodes with `kiloraft placement pin`, or run `%s`",
			pin.UnpinCommand())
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

// isPinned reports whether a pin includes a node, which may then have more than its share.
func (s *clusterState) isPinned(node uint64) bool {
	return slices.ContainsFunc(s.pins, func(info *pb.PinInfo) bool { return slices.Contains(info.Nodes, node) })
}
