package syntax

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// ParsePin returns a pin that is well-formed. It has either nodes or a locality.
func ParsePin(prefix string, nodes []string, locality, leader string) (pin *pins.Pin, err error) {
	pin = &pins.Pin{Prefix: prefix}
	if pin.Leader, pin.LeaderLocality, err = parseLeader(leader); err != nil {
		return nil, err
	}
	for _, text := range nodes {
		id, err := ParseID(text, "a node", "node list")
		if err != nil {
			return nil, err
		}
		pin.Nodes = append(pin.Nodes, shard.NodeID(id))
	}
	slices.Sort(pin.Nodes)
	if pin.Locality, err = shard.ParseLocality(locality); err == nil {
		err = pin.Check()
	}
	if err != nil {
		return nil, err
	}
	return pin, nil
}

// parseLeader reads a node or a locality. Both "" and 0 stand for any node.
func parseLeader(text string) (shard.NodeID, shard.Locality, error) {
	if strings.Contains(text, "=") {
		locality, err := shard.ParseLocality(text)
		if err != nil {
			return 0, "", fmt.Errorf("leader: %w", err)
		}
		return 0, locality, nil
	}
	id, err := input.ParseCount(cmp.Or(text, "0"))
	if err != nil {
		return 0, "", fmt.Errorf("the leader %q is neither a node ID nor a locality such as zone=a; "+
			"see `kiloraft node list`", text)
	}
	return shard.NodeID(id), "", nil
}
