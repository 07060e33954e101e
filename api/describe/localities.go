package describe

import (
	"maps"
	"slices"
	"strings"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// LostLocalities returns a sentence for each region, zone or other area in which no node is live. A lost region stands
// for its zones. An area whose nodes are all being decommissioned is not missed. An area with a single node is
// left to that node's own problem; see LoneArea.
func LostLocalities(nodes []*pb.NodeInfo) (sentences []string) {
	lost := lostAreas(nodes)
	for _, area := range slices.Sorted(maps.Keys(lost)) {
		if len(lost[area]) > 1 {
			sentences = append(sentences, "all of "+area+" is unreachable ("+words.IDs("node", lost[area])+")")
		}
	}
	return sentences
}

// LoneArea returns a clause for the problem of an unreachable node if its area is lost with it, or else "".
func LoneArea(nodes []*pb.NodeInfo, id uint64) string {
	for area, lost := range lostAreas(nodes) { //order-free: a node is in one entry
		if len(lost) == 1 && lost[0] == id {
			return "; it is the only node in " + area
		}
	}
	return ""
}

// lostAreas returns the nodes of each area that LostLocalities considers.
func lostAreas(nodes []*pb.NodeInfo) map[string][]uint64 {
	live, lost := map[string]bool{}, map[string][]uint64{}
	for _, n := range nodes {
		for _, area := range areasOf(n) {
			live[area] = live[area] || n.GetLive()
		}
	}
	for _, n := range nodes {
		areas := areasOf(n)
		widest := slices.IndexFunc(areas, func(area string) bool { return !live[area] })
		if widest >= 0 && n.GetState() != shard.Decommissioning.String() {
			lost[areas[widest]] = append(lost[areas[widest]], n.GetId())
		}
	}
	return lost
}

// areasOf returns the areas that contain a node, the widest first: "region=eu" and "region=eu,zone=a".
func areasOf(n *pb.NodeInfo) (areas []string) {
	tiers := shard.Locality(n.GetLocality()).Tiers()
	for i := range tiers {
		areas = append(areas, strings.Join(tiers[:i+1], ","))
	}
	return areas
}
