package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// EpochRecord is the epoch of a shard as JSON.
type EpochRecord struct {
	Version     uint64 `json:"version"`
	ConfVersion uint64 `json:"conf_version"`
}

func (e EpochRecord) String() string { return fmt.Sprintf("%d.%d", e.Version, e.ConfVersion) }

// ReplicaRecord is a replica in a shard's descriptor, as JSON.
type ReplicaRecord struct {
	Node    uint64 `json:"node"`
	Replica uint64 `json:"replica"`
	Role    string `json:"role"`
}

// ReplicaRecords returns the records of replicas.
func ReplicaRecords(replicas []shard.Replica) []ReplicaRecord {
	return output.ConvertAll(replicas, func(r shard.Replica) ReplicaRecord {
		return ReplicaRecord{Node: uint64(r.Node), Replica: uint64(r.ID), Role: r.Role.String()}
	})
}

// ShardRecord is a shard as JSON.
type ShardRecord struct {
	ID       uint64          `json:"id"`
	Start    string          `json:"start"` // empty: unbounded
	End      string          `json:"end"`   // empty: unbounded
	Epoch    EpochRecord     `json:"epoch"`
	Leader   uint64          `json:"leader"` // a node; 0: none
	Lease    bool            `json:"lease"`  // the leader answers reads without asking its followers
	Term     uint64          `json:"term"`
	Replicas []ReplicaRecord `json:"replicas"`
	Keys     uint64          `json:"keys"`
	Bytes    uint64          `json:"bytes"`
	Revision uint64          `json:"revision"`
	Keyspace string          `json:"keyspace"` // "user" or "system"
	Kept     bool            `json:"kept"`     // placement never removes the border at its start

	replicas []shard.Replica
}

// NewShardRecord returns the record of what a node reports about a shard.
func NewShardRecord(s *kiloraftpb.ShardInfo) ShardRecord {
	d := s.GetDescriptor_()
	r := ShardRecord{ID: d.GetId(), Start: shard.FormatKey(d.GetStart()), End: shard.FormatKey(d.GetEnd()),
		Epoch:  EpochRecord{d.GetEpoch().GetVersion(), d.GetEpoch().GetConfVersion()},
		Leader: s.GetLeaderNode(), Lease: s.GetLease(), Term: s.GetTerm(), Keys: s.GetKeys(), Bytes: s.GetBytes(), Revision: s.GetRevision(), Keyspace: "user", Kept: !d.GetMergeable()}
	if start := d.GetStart(); len(start) > 0 && start[0] == shard.SystemKeyspace {
		r.Keyspace = "system"
	}
	for _, m := range d.GetReplicas() {
		r.replicas = append(r.replicas, shard.Replica{ID: shard.ReplicaID(m.GetId()), Node: shard.NodeID(m.GetNode()), Role: shard.Role(m.GetRole())})
	}
	r.Replicas = ReplicaRecords(r.replicas)
	return r
}

// spanText returns the start and the end of a shard for a table.
func spanText(keyspace, start, end string) (startText, endText string) {
	if keyspace == "system" {
		return "(system)", "(system)"
	}
	return describe.Bound(start), describe.Bound(end)
}

// leaderText formats the node that leads a shard; 0 is none.
func leaderText(node uint64) string {
	if node == 0 {
		return "none"
	}
	return output.Decimal(node)
}

// keptText says whether the border at the shard's start is kept, if there is one.
func (r *ShardRecord) keptText() string {
	switch {
	case r.Keyspace == "system" || r.Start == "":
		return "–"
	case r.Kept:
		return "yes"
	}
	return "no"
}

func writeShardTable(w io.Writer, records []ShardRecord) error {
	var rows [][]string
	for _, r := range records {
		start, end := spanText(r.Keyspace, r.Start, r.End)
		keys := words.Count(r.Keys)
		if r.Keyspace == "system" {
			keys = "–" // its records are not keys of users
		}
		rows = append(rows, []string{output.Decimal(r.ID), start, end, r.Epoch.String(), leaderText(r.Leader), describe.Replicas(r.replicas), keys, words.Size(r.Bytes), r.keptText()})
	}
	return output.WriteTable(w, []string{"SHARD", "START", "END", "EPOCH", "LEADER", "NODES", "KEYS", "DATA", "KEPT"}, rows)
}

// shardSelector selects a shard by the argument ID or by --key.
type shardSelector struct {
	cmd *cobra.Command
	key string
}

// addShardSelector gives a command the argument ID and the flag --key.
func addShardSelector(cmd *cobra.Command) *shardSelector {
	s := &shardSelector{cmd: cmd}
	cmd.Flags().StringVar(&s.key, "key", "", "select the shard that contains `KEY` instead of specifying a shard ID")
	cmd.Args = cli.ArgumentNames(0, "ID")
	return s
}

// isSet reports whether the command line selects a shard.
func (s *shardSelector) isSet(args []string) bool {
	return len(args) > 0 || s.cmd.Flags().Changed("key")
}

// parse returns either the ID or the key. It is an error to select no shard.
func (s *shardSelector) parse(args []string) (id uint64, key []byte, err error) {
	switch byKey := s.cmd.Flags().Changed("key"); {
	case byKey && len(args) > 0:
		err = cli.Usagef("pass ID or --key, not both")
	case byKey:
		key, err = keyOfShard(s.key)
	case len(args) == 0:
		err = cli.Usagef("ID or --key is missing")
	default:
		id, err = cli.ParseID(args[0], "a shard", "shard list")
	}
	return id, key, err
}

// find returns the selected shard. It is an error to select none.
func (s *shardSelector) find(ctx context.Context, c *connection.Conn, args []string) (*kiloraftpb.ShardInfo, error) {
	id, _, err := s.parse(args)
	switch {
	case err != nil:
		return nil, err
	case id == 0:
		return FindShardByKey(ctx, c, s.key)
	}
	return FindShard(ctx, c, &kiloraftpb.ListShardsRequest{Id: id}, fmt.Sprintf("there is no shard %d", id))
}

// findID returns the ID of the selected shard, or 0 if none is selected.
func (s *shardSelector) findID(ctx context.Context, c *connection.Conn, args []string) (uint64, error) {
	if !s.isSet(args) {
		return 0, nil
	}
	info, err := s.find(ctx, c, args)
	return info.GetDescriptor_().GetId(), err
}

// FindShardByKey returns the shard that contains a key, which is written as in the command line.
func FindShardByKey(ctx context.Context, c *connection.Conn, text string) (*kiloraftpb.ShardInfo, error) {
	key, err := keyOfShard(text)
	if err != nil {
		return nil, err
	}
	return FindShard(ctx, c, &kiloraftpb.ListShardsRequest{Key: key}, fmt.Sprintf("no shard is known to hold key \"%s\"; try again", shard.FormatUserKey(key)))
}

func keyOfShard(text string) ([]byte, error) {
	if text == "" {
		return nil, cli.Usagef("KEY is empty: a key has at least 1 byte")
	}
	return cli.ParseKey(text)
}

// FindShard returns the first shard that a request selects, or an error with the text notFound.
func FindShard(ctx context.Context, c *connection.Conn, request *kiloraftpb.ListShardsRequest, notFound string) (*kiloraftpb.ShardInfo, error) {
	response, err := c.ListShards(ctx, request)
	if err != nil {
		return nil, err
	}
	if len(response.GetShards()) == 0 {
		return nil, errors.New(notFound)
	}
	return response.GetShards()[0], nil
}

func shardListCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List shards with their key ranges, leaders and replicas",
		Long: "List shards with their key ranges, leaders and replicas. The KEPT column marks shards that " +
			"start at a kept boundary. Placement never merges shards across such a boundary.",
		Example: `  kiloraft shard list
  kiloraft shard list --prefix user/ --node 1 -o json`,
		Args: cli.NoArguments,
	}
	prefix := cmd.Flags().String("prefix", "", "list only the shards that can contain keys with prefix `P`")
	node := cmd.Flags().Uint64("node", 0, "list only the shards that have a replica on the node with this `ID`")
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) (err error) {
		request := &kiloraftpb.ListShardsRequest{Node: *node}
		if request.Prefix, err = cli.ParseKey(*prefix); err != nil {
			return err
		}
		if cmd.Flags().Changed("node") && *node == 0 {
			return cli.Usagef("--node: 0 is not a node ID; run `kiloraft node list` to see the IDs")
		}
		response, err := c.ListShards(ctx, request)
		if err == nil && *node != 0 && len(response.GetShards()) == 0 {
			err = checkNodeExists(ctx, c, *node)
		}
		if err != nil {
			return err
		}
		records := output.ConvertAll(response.GetShards(), NewShardRecord)
		return cc.Print(records, func(w io.Writer) error { return writeShardTable(w, records) })
	})
	return cmd
}

// checkNodeExists keeps a mistyped ID from looking like a node without replicas.
func checkNodeExists(ctx context.Context, c *connection.Conn, id uint64) error {
	response, err := c.ListNodes(ctx)
	isIt := func(n *kiloraftpb.NodeInfo) bool { return n.GetId() == id }
	if err == nil && !slices.ContainsFunc(response.GetNodes(), isIt) {
		return fmt.Errorf("there is no node %d; run `kiloraft node list` to see the IDs", id)
	}
	return err
}

// replicaDetail is what a replica reports about itself, as JSON.
type replicaDetail struct {
	Node     uint64 `json:"node"`
	Replica  uint64 `json:"replica"`
	Term     uint64 `json:"term"`
	Leading  bool   `json:"leading"`
	First    uint64 `json:"first_index"`
	Last     uint64 `json:"last_index"`
	Commit   uint64 `json:"commit_index"`
	Applied  uint64 `json:"applied_index"`
	LogBytes uint64 `json:"log_bytes"`
	Keys     uint64 `json:"keys"`
	Bytes    uint64 `json:"bytes"`
	Revision uint64 `json:"revision"`
	Stopped  string `json:"stopped"` // why the replica has stopped; empty while it runs
}

func newReplicaDetail(r *kiloraftpb.ReplicaInfo) replicaDetail {
	return replicaDetail{Node: r.GetNode(), Replica: r.GetReplica(), Term: r.GetTerm(), Leading: r.GetLeading(),
		First: r.GetFirst(), Last: r.GetLast(), Commit: r.GetCommit(), Applied: r.GetApplied(), LogBytes: r.GetLogBytes(),
		Keys: r.GetKeys(), Bytes: r.GetBytes(), Revision: r.GetRevision(), Stopped: r.GetStopped()}
}

func (r *replicaDetail) state() string {
	switch {
	case r.Stopped != "":
		return "stopped: " + r.Stopped
	case r.Leading:
		return "leader"
	}
	return "follower"
}

func shardShowCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [ID | --key KEY]",
		Short: "Show a shard and the state of each replica",
		Example: `  kiloraft shard show 1
  kiloraft shard show --key hello -o json`,
	}
	selector := addShardSelector(cmd)
	cmd.RunE = cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
		s, err := selector.find(ctx, c, args)
		if err != nil {
			return err
		}
		return printShard(cc, s)
	})
	return cmd
}

func printShard(cc *cli.Context, s *kiloraftpb.ShardInfo) error {
	record := struct {
		ShardRecord
		Details []replicaDetail `json:"replica_details"` // of the replicas whose nodes answered
	}{NewShardRecord(s), output.ConvertAll(s.GetReplicas(), newReplicaDetail)}
	return cc.Print(record, func(w io.Writer) error {
		if err := writeShardTable(w, []ShardRecord{record.ShardRecord}); err != nil {
			return err
		}
		fmt.Fprintln(w)
		var rows [][]string
		for _, r := range record.Details {
			rows = append(rows, []string{output.Decimal(r.Node), output.Decimal(r.Replica), output.Decimal(r.Term), output.Decimal(r.Last), output.Decimal(r.Commit), output.Decimal(r.Applied),
				words.Size(r.LogBytes), r.state()})
		}
		return output.WriteTable(w, []string{"NODE", "REPLICA", "TERM", "LAST INDEX", "COMMITTED", "APPLIED", "RAFT LOG", "STATE"}, rows)
	})
}
