package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/redact"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// Placement does not remember what an operator has moved, and may undo it within seconds. Only a pin lasts.
const (
	leadersMoveText  = "placement balances leaders, and may move this one away again within seconds"
	replicasMoveText = "placement balances replicas, and may move them again within seconds"
	pinHelp          = ". To keep it there, use `kiloraft placement pin`."
)

// rebalancingTimeout bounds the questions for the settings and pins. The command has done its work by then.
const rebalancingTimeout = 2 * time.Second

// manualChange is what a command has made of a shard: a replica has moved from source to target, or else target leads.
type manualChange struct {
	before         *kiloraftpb.Descriptor
	source, target shard.NodeID
}

// rebalancingNote returns why placement may undo a change and how to prevent that, or "" if it lasts. If the settings
// or the pins cannot be read, it assumes the defaults.
func rebalancingNote(ctx context.Context, c *connection.Conn, change manualChange) string {
	ctx, cancel := context.WithTimeout(ctx, rebalancingTimeout)
	defer cancel()
	list, _ := c.ListSettings(ctx)
	values := map[string]string{}
	for _, s := range list.GetSettings() {
		values[s.GetName()] = s.GetValue()
	}
	if values[catalog.PlacementPaused] == "true" {
		return ""
	}
	infos, _ := listPins(ctx, c)
	return change.note(infos, values[catalog.PlacementRebalance] != "false")
}

func (m manualChange) note(infos []*kiloraftpb.PinInfo, balancesReplicas bool) string {
	span := shard.Span{Start: m.before.GetStart(), End: m.before.GetEnd()}
	if redact.IsHidden(span.Start) || redact.IsHidden(span.End) { // labels say nothing about prefixes
		span, infos = shard.UserSpan(), nil
	}
	wanted, text := &pins.Pin{Prefix: coveringPrefix(span), Nodes: m.voters()}, replicasMoveText
	if m.source == 0 {
		wanted.Leader, text = m.target, leadersMoveText
	}
	mayUndo := m.source == 0 || balancesReplicas
	set, _ := pins.FromInfos(infos)
	if i, inside := set.Locate(span); i != pins.None && len(inside) == 0 {
		pin, included := set.All()[i], slices.Contains(infos[i].Nodes, uint64(m.target))
		wanted.Prefix, wanted.AcceptLowerTolerance = pin.Prefix, pin.AcceptLowerTolerance
		undoes := fmt.Sprintf("%s is pinned to %s, so placement will undo this", pin.Subject(), pin.Where())
		switch {
		case m.source == 0 && pin.Leader == m.target:
			return ""
		case m.source == 0:
			if included {
				wanted.Nodes, wanted.Locality = pin.Nodes, pin.Locality
			}
			if pin.Leader != 0 {
				text = undoes
			}
		case pin.Locality != "" && included: // a pin by nodes in its place would no longer bind
			if !mayUndo || len(infos[i].Nodes) <= len(wanted.Nodes) {
				return ""
			}
			return text + ", within the locality " + string(pin.Locality)
		case !included || pin.Leader == m.source:
			text, mayUndo = undoes+" when it can", true
		case len(infos[i].Nodes) <= len(wanted.Nodes):
			return ""
		}
		if m.source != 0 && slices.Contains(wanted.Nodes, pin.Leader) {
			wanted.Leader = pin.Leader
		}
	}
	switch {
	case !mayUndo:
		return ""
	case m.before.GetId() == uint64(shard.MetaID):
		return text + "; the meta shard cannot be pinned, but `kiloraft placement pause` stops all automatic changes"
	case wanted.Prefix == "":
		wanted.Prefix = "PREFIX"
		return fmt.Sprintf("%s; to keep the keys of a prefix there, run `%s`", text, wanted.Command())
	}
	return fmt.Sprintf("%s; to keep all shards of %s there, run `%s`", text, wanted.Subject(), wanted.Command())
}

// voters returns the nodes of the shard's voters after the change, in order.
func (m manualChange) voters() (nodes []shard.NodeID) {
	for _, r := range m.before.GetReplicas() {
		if id := shard.NodeID(r.Node); id != m.source && id != m.target && shard.Role(r.Role) != shard.Learner {
			nodes = append(nodes, id)
		}
	}
	nodes = append(nodes, m.target)
	slices.Sort(nodes)
	return nodes
}

// coveringPrefix returns the longest prefix of a pin that all keys of a span have; "" if there is none.
func coveringPrefix(span shard.Span) string {
	if !shard.UserSpan().Covers(span) || len(span.Start) == 0 {
		return ""
	}
	prefix := span.Start[1:min(len(span.Start), 1+pins.PrefixBytesMax)]
	for ; len(prefix) > 0; prefix = prefix[:len(prefix)-1] {
		if bytes.Compare(span.End, (&pins.Pin{Prefix: string(prefix)}).Span().End) <= 0 {
			break
		}
	}
	return string(prefix)
}
