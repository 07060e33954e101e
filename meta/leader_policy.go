package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/shard"
)

// LeaderPolicy is the value of the setting placement.leaders: LeadersAuto, LeadersAny, or localities with spaces
// between them, the preferred one first.
type LeaderPolicy string

const (
	LeadersAuto LeaderPolicy = "auto" // the home follows from the distances between nodes
	LeadersAny  LeaderPolicy = "any"  // leaders are balanced over all nodes

	// LeaderPolicyBytesMax bounds a LeaderPolicy.
	LeaderPolicyBytesMax = 1024
)

// ParseLeaderPolicy returns the canonical form of a policy.
func ParseLeaderPolicy(text string) (LeaderPolicy, error) {
	entries := strings.Fields(text)
	text = strings.Join(entries, " ")
	if word := LeaderPolicy(strings.ToLower(text)); word == LeadersAuto || word == LeadersAny {
		return word, nil
	}
	if len(text) == 0 || len(text) > LeaderPolicyBytesMax {
		return "", fmt.Errorf("it has %d bytes, and must have 1 to %d", len(text), LeaderPolicyBytesMax)
	}
	for _, entry := range entries {
		if _, err := shard.ParseLocality(entry); err != nil {
			return "", err
		}
	}
	return LeaderPolicy(text), nil
}

// Localities returns the localities that the policy lists.
func (p LeaderPolicy) Localities() (list []shard.Locality) {
	if p == LeadersAuto || p == LeadersAny {
		return nil
	}
	for entry := range strings.FieldsSeq(string(p)) {
		list = append(list, shard.Locality(entry))
	}
	return list
}

// InLocality reports whether the locality of a node has all tiers of one that a LeaderPolicy lists.
func InLocality(node, listed shard.Locality) bool {
	tiers := node.Tiers()
	return !slices.ContainsFunc(listed.Tiers(), func(tier string) bool { return !slices.Contains(tiers, tier) })
}
