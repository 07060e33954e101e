package pins

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// The bounds keep the record of all pins below 512 KiB. Placement reads it once a second.
const (
	CountMax       = 256
	PrefixBytesMax = 256
	NodesMax       = 64
)

// Pin keeps the shards of a prefix on some nodes. It has either Nodes or a Locality.
type Pin struct {
	Prefix   string         // of user keys
	Nodes    []shard.NodeID // in order; never modified
	Locality shard.Locality // stands for all nodes that have its tiers
	Leader   shard.NodeID   // 0: any
	// LeaderLocality takes the place of Leader, and stands for those of the pin's nodes that have its tiers; "": any.
	LeaderLocality shard.Locality
	// AcceptLowerTolerance records that the operator has allowed the shards to survive fewer outages than others.
	AcceptLowerTolerance bool
}

// ClusterVersion returns the version that must be active before a cluster stores the pin.
func (p *Pin) ClusterVersion() clusterversion.Version {
	if p.LeaderLocality != "" || p.AcceptLowerTolerance {
		return clusterversion.V16
	}
	return clusterversion.V15
}

func invalidf(field, format string, args ...any) error {
	return &shard.InvalidError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// CheckPrefix returns an InvalidError unless a pin may have the prefix.
func CheckPrefix(prefix string) error {
	if len(prefix) == 0 || len(prefix) > PrefixBytesMax {
		return invalidf("prefix", "has %d bytes, and that of a pin must have 1 to %d", len(prefix), PrefixBytesMax)
	}
	return nil
}

// Check returns an InvalidError unless the pin is well-formed. Whether it fits a cluster is up to package placement.
func (p *Pin) Check() error {
	if err := CheckPrefix(p.Prefix); err != nil {
		return err
	}
	for _, locality := range []shard.Locality{p.Locality, p.LeaderLocality} {
		parsed, err := shard.ParseLocality(string(locality))
		if err != nil {
			return err
		}
		if parsed != locality {
			return invalidf("locality", "must have no spaces")
		}
	}
	switch {
	case p.Leader != 0 && p.LeaderLocality != "":
		return invalidf("leader", "must be a node or a locality, not both")
	case (len(p.Nodes) == 0) == (p.Locality == ""):
		return invalidf("pin", "needs either nodes or a locality")
	case len(p.Nodes) > NodesMax:
		return invalidf("pin", "names %d nodes, and the maximum is %d; give them a locality", len(p.Nodes), NodesMax)
	case p.Leader != 0 && p.Locality == "" && !slices.Contains(p.Nodes, p.Leader):
		return invalidf("leader", "is node %d, which is not among the pin's %s", p.Leader, words.IDs("node", p.Nodes))
	}
	for i, id := range p.Nodes {
		if id == 0 {
			return invalidf("pin", "names node 0, but IDs begin at 1")
		}
		if i > 0 && id <= p.Nodes[i-1] {
			return invalidf("pin", "names node %d twice, or out of order", id)
		}
	}
	return nil
}

// Equal reports whether two pins are the same.
func (p *Pin) Equal(other *Pin) bool {
	return p.Prefix == other.Prefix && p.Locality == other.Locality && p.Leader == other.Leader &&
		p.LeaderLocality == other.LeaderLocality && p.AcceptLowerTolerance == other.AcceptLowerTolerance &&
		slices.Equal(p.Nodes, other.Nodes)
}

// Names reports whether the pin has the ID of a node.
func (p *Pin) Names(id shard.NodeID) bool { return p.Leader == id || slices.Contains(p.Nodes, id) }

func (p *Pin) target() limits.Target { return limits.Target{Prefix: p.Prefix} }

// Span returns the full keys that begin with the prefix.
func (p *Pin) Span() shard.Span { return p.target().Span() }

// Subject returns `prefix "a/"`.
func (p *Pin) Subject() string { return p.target().String() }

// Where returns text like "nodes 4, 5, 6 with leader 6" or "locality region=eu".
func (p *Pin) Where() string {
	text := "locality " + string(p.Locality)
	if p.Locality == "" {
		text = words.IDs("node", p.Nodes)
	}
	if p.Leader != 0 {
		text += fmt.Sprintf(" with leader %d", p.Leader)
	}
	if p.LeaderLocality != "" {
		text += " with leaders in " + string(p.LeaderLocality)
	}
	return text
}

// Command returns the command that sets the pin, quoted for a shell.
func (p *Pin) Command() string {
	where := "--locality " + words.ShellQuote(string(p.Locality))
	if p.Locality == "" {
		where = "--nodes " + strings.ReplaceAll(words.List(p.Nodes), " ", "")
	}
	if p.Leader != 0 {
		where += fmt.Sprintf(" --leader %d", p.Leader)
	}
	if p.LeaderLocality != "" {
		where += " --leader " + words.ShellQuote(string(p.LeaderLocality))
	}
	if p.AcceptLowerTolerance {
		where += " --accept-lower-tolerance"
	}
	return fmt.Sprintf("kiloraft placement pin --prefix %s %s", p.target().Argument(), where)
}

// UnpinCommand returns the command that removes the pin.
func (p *Pin) UnpinCommand() string {
	return "kiloraft placement unpin --prefix " + p.target().Argument()
}

// Proto returns the pin as a message.
func (p *Pin) Proto() *pb.Pin {
	m := &pb.Pin{Prefix: []byte(p.Prefix), Locality: string(p.Locality), Leader: uint64(p.Leader),
		LeaderLocality: string(p.LeaderLocality), AcceptLowerTolerance: p.AcceptLowerTolerance}
	for _, id := range p.Nodes {
		m.Nodes = append(m.Nodes, uint64(id))
	}
	return m
}

// FromProto returns the pin of a message, with its nodes in order. It checks nothing.
func FromProto(m *pb.Pin) *Pin {
	p := &Pin{Prefix: string(m.GetPrefix()), Locality: shard.Locality(m.GetLocality()),
		Leader: shard.NodeID(m.GetLeader()), LeaderLocality: shard.Locality(m.GetLeaderLocality()),
		AcceptLowerTolerance: m.GetAcceptLowerTolerance()}
	for _, id := range m.GetNodes() {
		p.Nodes = append(p.Nodes, shard.NodeID(id))
	}
	slices.Sort(p.Nodes)
	return p
}

// IsMet reports whether placement has found all shards of a pin where it says.
func IsMet(info *pb.PinInfo) bool { return info.GetKnown() && info.GetUnmetShards() == 0 }

// StatusText returns "met", or text like "not met by 2 of 5 shards: node 6 is dead".
func StatusText(info *pb.PinInfo) string {
	switch {
	case !info.GetKnown():
		return "not reported by placement yet"
	case IsMet(info):
		return "met"
	}
	return fmt.Sprintf("not met by %s of %s: %s", words.Count(info.UnmetShards), words.Plural(info.Shards, "shard"),
		cmp.Or(info.Obstacle, "placement is moving them"))
}
