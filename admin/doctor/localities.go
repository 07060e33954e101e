package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/placement/exposure"
	"github.com/kiloraft/kiloraft/shard"
)

// wideClusterNodes is the size from which two failures at once are to be expected.
const wideClusterNodes = 15

func checkLostLocalities(s *clusterState) (found []Finding) {
	for _, what := range describe.LostLocalities(s.now.GetNodeInfos()) {
		found = append(found, Finding{Severity: Warning, About: "cluster", What: what,
			Todo: "check the machines and the network there, and check `kiloraft status` before you stop another node"})
	}
	return found
}

// checkSpread finds the zones and regions that hold a shard's majority although they need not, unless the
// operator has accepted that for a pin.
func checkSpread(s *clusterState) (found []Finding) {
	var nodes []exposure.Node
	for _, n := range s.now.GetNodeInfos() {
		leaves := n.State == shard.Decommissioning.String() || n.State == shard.Removed.String()
		nodes = append(nodes, exposure.Node{ID: shard.NodeID(n.Id), Locality: shard.Locality(n.Locality),
			Usable: n.Live && !leaves})
	}
	tiers, factor := exposure.NewTiers(nodes), max(int(s.now.GetReplicas()), meta.ReplicationFactor)
	exposed := map[string][]shard.ID{}
	set, _ := pins.FromInfos(s.pins) // placement reports only valid ones
	var holding []*pins.Pin
	for _, info := range s.now.GetShardInfos() {
		d, err := api.ToDescriptor(info.Descriptor_)
		area, pin := tiers.Avoidable(exposure.Voters(&d), factor), set.Of(d.Span)
		switch {
		case err != nil || area == "" || set.AcceptsLowerTolerance(d.Span): // nothing to report
		case pin == nil:
			exposed[area] = append(exposed[area], d.ID)
		case !slices.Contains(holding, pin) && len(holding) < pinFindingsMax:
			holding, found = append(holding, pin), append(found, exposedPinFinding(pin, area))
		}
	}
	for _, area := range slices.Sorted(maps.Keys(exposed)) {
		found = append(found, Finding{Severity: Warning, About: "cluster",
			What: fmt.Sprintf("losing %s would make %s unavailable, although a safer placement is possible",
				area, words.Plural(uint64(len(exposed[area])), "shard")),
			Todo: fmt.Sprintf("if this persists, run `kiloraft placement explain --shard %d` to see why",
				exposed[area][0])})
	}
	return found
}

func checkReplicasOfAWideCluster(s *clusterState) *Finding {
	if s.now.GetNodes() < wideClusterNodes || s.now.GetReplicas() > meta.ReplicationFactor {
		return nil
	}
	return &Finding{Severity: Note,
		What: fmt.Sprintf("with three replicas, shards can lose quorum if two of the %d nodes fail at once",
			s.now.GetNodes()),
		Todo: "to survive any two failures, run `kiloraft settings set placement.replicas 5`; " +
			"this uses two thirds more disk space"}
}
