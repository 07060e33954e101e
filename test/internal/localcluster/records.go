package localcluster

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Status is a part of the JSON document of `kiloraft status`.
type Status struct {
	Healthy                   bool
	Nodes, Shards, Leaderless int
	NodesLive                 int `json:"nodes_live"`
	UnderReplicated           int `json:"under_replicated"`
	Problems                  []string
	Home                      []int
	GatheredOn                int      `json:"gathered_on"`
	Members                   []Member `json:"node_details"`
	Backup                    struct {
		RestorableRevision shard.Revision `json:"restorable_revision"`
		RestorableTime     time.Time      `json:"restorable_time"`
	}
}

// Member is a part of a record of `kiloraft node list`.
type Member struct {
	ID              uint64
	Address, State  string
	Live, Dead      bool
	Shards, Leaders int
}

// Shard is a part of a record of `kiloraft shard list`.
type Shard struct {
	ID         uint64
	Keyspace   string
	Start, End string // readable; "": an end of the keyspace
	Leader     uint64 // a node; 0: unknown
	Replicas   []Replica
}

// Replica is a replica of a Shard.
type Replica struct {
	Node uint64
	Role string
}

// Nodes returns the nodes of the shard's replicas.
func (s Shard) Nodes() (nodes []uint64) {
	for _, r := range s.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// HasReplicaOn reports whether a node has a replica of the shard.
func (s Shard) HasReplicaOn(node uint64) bool { return slices.Contains(s.Nodes(), node) }

// HasVoters reports whether the shard has a number of voters, and no other replica.
func (s Shard) HasVoters(count int) bool {
	return len(s.Replicas) == count && !slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.Role != "voter" })
}
