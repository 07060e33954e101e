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
// for its zones. An area whose nodes are all being decommissioned is not missed.
func LostLocalities(nodes []*pb.NodeInfo) (sentences []string) {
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
	for _, area := range slices.Sorted(maps.Keys(lost)) {
		sentences = append(sentences, "all of "+area+" is unreachable ("+words.IDs("node", lost[area])+")")
	}
	return sentences
}

// areasOf returns the areas that contain a node, the widest first: "region=eu" and "region=eu,zone=a".
func areasOf(n *pb.NodeInfo) (areas []string) {
	tiers := shard.Locality(n.GetLocality()).Tiers()
	for i := range tiers {
		areas = append(areas, strings.Join(tiers[:i+1], ","))
	}
	return areas
}
