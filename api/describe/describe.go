package describe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rivo/uniseg"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Paused is what placement does not do while it is paused.
const Paused = "no automatic splits or merges, no replacement of dead nodes, no new voters, no rebalancing"

// Bound shortens the formatted start or end of a span.
func Bound(bound string) string {
	if bound == "" {
		return "–"
	}
	if strings.TrimSpace(bound) != bound { // spaces at the ends would be invisible
		bound = `"` + bound + `"`
	}
	return Truncate(bound, 22)
}

// Replicas lists the nodes of replicas. It names roles other than voter: "1, 2, 3 learner".
func Replicas(replicas []shard.Replica) string {
	var texts []string
	for _, r := range slices.SortedFunc(slices.Values(replicas), func(a, b shard.Replica) int { return cmp.Compare(a.Node, b.Node) }) {
		if r.Role == shard.Voter {
			texts = append(texts, fmt.Sprintf("%d", r.Node))
		} else {
			texts = append(texts, fmt.Sprintf("%d %s", r.Node, r.Role))
		}
	}
	return strings.Join(texts, ", ")
}

// borderWidthMax bounds the characters of the key in the description of a merge.
const borderWidthMax = 32

// Operation returns what an operation does.
func Operation(op *pb.Operation) string {
	if op.GetNode() != 0 {
		return fmt.Sprintf("%s node %d", op.GetKind(), op.GetNode())
	}
	if nodes := op.GetNodes(); op.GetKind() == "scatter" && len(nodes) > 0 {
		return fmt.Sprintf("scatter shard %d to nodes %s, leader on node %d", op.GetShard(), words.List(slices.Sorted(slices.Values(nodes))), nodes[0])
	}
	if op.GetKind() == "merge" {
		return fmt.Sprintf("merge shards %d and %d at %s", op.GetLeftShard(), op.GetShard(), shard.QuoteUserKey(op.GetBorder(), borderWidthMax))
	}
	return Change(op.GetKind(), op.GetShard(), op.GetSourceNode(), op.GetTargetNode())
}

// Change returns a change of a shard's replicas or leader.
func Change(kind string, shard, source, target uint64) string {
	switch kind {
	case "add-replica":
		return fmt.Sprintf("add a replica of shard %d on node %d", shard, target)
	case "remove-replica":
		return fmt.Sprintf("remove the replica of shard %d on node %d", shard, source)
	case "move":
		return fmt.Sprintf("move the replica of shard %d from node %d to node %d", shard, source, target)
	case "transfer-leader":
		return fmt.Sprintf("transfer the leader of shard %d from node %d to node %d", shard, source, target)
	}
	return fmt.Sprintf("%s shard %d", kind, shard)
}

// Progress returns how far an operation has come, or why it failed.
func Progress(op *pb.Operation) string {
	switch done, total := op.GetBytesDone(), op.GetBytesTotal(); {
	case op.GetReason() != "":
		return op.GetReason()
	case done > 0 && done < total:
		return fmt.Sprintf("%s, %d%%", op.GetProgress(), 100*done/total)
	}
	return op.GetProgress()
}

// Truncate shortens s to at most widthMax columns of a terminal.
func Truncate(s string, widthMax int) string {
	if uniseg.StringWidth(s) <= widthMax {
		return s
	}
	start, rest, state := 0, s, -1
	for width := 0; ; {
		character, next, columns, newState := uniseg.FirstGraphemeClusterInString(rest, state)
		if width += columns; width > widthMax-1 {
			return s[:start] + "…"
		}
		start, rest, state = start+len(character), next, newState
	}
}

// IsCatchingUp reports whether a node says that its replicas are behind.
func IsCatchingUp(n *pb.NodeInfo) bool { return n.GetGauges()["catching_up"] > 0 }
