package debug

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// keyRecord is what all replicas have of a key, as JSON.
type keyRecord struct {
	Key      string              `json:"key"`
	Shard    uint64              `json:"shard"`
	Start    string              `json:"start"`
	End      string              `json:"end"`
	Epoch    cluster.EpochRecord `json:"epoch"`
	Replicas []keyReplicaRecord  `json:"replicas"`
}

// keyReplicaRecord is what one replica has of a key. If Error is set, only Node, Replica and
// Role are known.
type keyReplicaRecord struct {
	Node         uint64           `json:"node"`
	Replica      uint64           `json:"replica"`
	Role         string           `json:"role"`
	Leading      bool             `json:"leading"`
	GCThreshold  uint64           `json:"gc_threshold"`
	LastRevision uint64           `json:"last_revision"`
	Applied      uint64           `json:"applied_index"`
	Versions     []versionRecord  `json:"versions"`  // newest first
	More         bool             `json:"more"`      // there are older versions, which are not listed
	Parts        []partRecord     `json:"parts"`     // of transactions without an outcome that block the key
	Decisions    []decisionRecord `json:"decisions"` // of transactions that have written a version, until all their shards know them
	Error        string           `json:"error,omitempty"`
}

type versionRecord struct {
	Revision uint64 `json:"revision"`
	Kind     string `json:"kind"` // "put", "delete", or "marker" of an operation that changed nothing
	Bytes    uint64 `json:"bytes"`
	Session  string `json:"session"` // with Sequence: the operation that wrote the version
	Sequence uint64 `json:"sequence"`

	// Of a put:
	CreateRevision uint64 `json:"create_revision,omitempty"`
	Version        uint64 `json:"version,omitempty"`
	Lease          string `json:"lease,omitempty"`
}

// partRecord is a part of a transaction that another shard decides.
type partRecord struct {
	Attempt    string  `json:"attempt"`
	AgeSeconds float64 `json:"age_seconds"` // since the leader first saw it; 0: the replica does not lead
	Anchor     string  `json:"anchor"`      // a key in the shard that decides
	MayWrite   bool    `json:"may_write"`   // false: it has read the key, and blocks only writes
}

type decisionRecord struct {
	Attempt  string   `json:"attempt"`
	Revision uint64   `json:"revision"`
	Held     bool     `json:"succeeded"` // all compares held
	Parts    []string `json:"parts"`     // a key in each shard that may still have a part
}

func newVersionRecord(v *kiloraftpb.KeyVersion) versionRecord {
	r := versionRecord{Revision: v.GetRevision(), Bytes: v.GetBytes(), Session: fmt.Sprintf("%016x", v.GetSession()), Sequence: v.GetSequence()}
	switch {
	case v.GetMarker():
		r.Kind = "marker"
	case v.GetTombstone():
		r.Kind = "delete"
	default:
		r.Kind, r.CreateRevision, r.Version = "put", v.GetCreateRevision(), v.GetVersion()
	}
	if v.GetLease() != 0 {
		r.Lease = shard.LeaseID(v.GetLease()).String()
	}
	return r
}

func debugKeyCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "key KEY",
		Short: "Show the versions of a key on each replica",
		Long: "Show the versions of a key on each replica of its shard. The output lists every version that has " +
			"not been garbage collected, with the operation that wrote it. It also shows each replica's latest " +
			"revision, its GC threshold (below which reads are rejected), and any cross-shard transactions that " +
			"block the key. Each node reads from its own disk, even if its replica is out of date." + cli.KeyHelp,
		Example: `  kiloraft debug key hello
  kiloraft debug key hello -o json`,
		Args: cli.ArgumentNames(1, "KEY"),
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, args []string) error {
			record, err := inspectKey(ctx, c, args[0])
			if err != nil {
				return err
			}
			return cc.Print(record, func(w io.Writer) error { return writeKey(w, record) })
		}),
	}
}

// inspectKey asks the node of every replica of the key's shard, at once. It fails if none of
// them answers.
func inspectKey(ctx context.Context, c *connection.Conn, text string) (*keyRecord, error) {
	s, err := cluster.FindShardByKey(ctx, c, text)
	if err != nil {
		return nil, err
	}
	key, err := cli.ParseKey(text)
	if err != nil {
		return nil, err
	}
	nodes, err := c.ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	byID := make(map[uint64]*kiloraftpb.NodeInfo)
	for _, n := range nodes.GetNodes() {
		byID[n.GetId()] = n
	}
	info := cluster.NewShardRecord(s)
	record := &keyRecord{Key: shard.FormatUserKey(key), Shard: info.ID, Start: info.Start, End: info.End, Epoch: info.Epoch,
		Replicas: output.ConvertAll(info.Replicas, func(m cluster.ReplicaRecord) keyReplicaRecord {
			return keyReplicaRecord{Node: m.Node, Replica: m.Replica, Role: m.Role, Versions: []versionRecord{}, Parts: []partRecord{}, Decisions: []decisionRecord{}}
		})}
	slices.SortFunc(record.Replicas, func(a, b keyReplicaRecord) int { return cmp.Compare(a.Node, b.Node) })
	var calls sync.WaitGroup
	for i := range record.Replicas {
		r := &record.Replicas[i]
		calls.Go(func() {
			if err := r.read(ctx, c, byID[r.Node], key); err != nil {
				r.Error = connection.PlainText(err.Error())
			}
		})
	}
	calls.Wait()
	var failures []string
	for _, r := range record.Replicas {
		if r.Error == "" {
			return record, nil
		}
		failures = append(failures, fmt.Sprintf("node %d: %s", r.Node, r.Error))
	}
	return nil, fmt.Errorf("cannot read from any replica of shard %d: %s", record.Shard, strings.Join(failures, "; "))
}

// read sets r to what a node has of a key.
func (r *keyReplicaRecord) read(ctx context.Context, c *connection.Conn, node *kiloraftpb.NodeInfo, key []byte) error {
	ctx, cancel := connection.AttemptContext(ctx, 2) // a node that hangs leaves time to print the others
	defer cancel()
	var response *kiloraftpb.InspectKeyResponse
	err := c.WithNode(ctx, node, func(c *connection.Conn) (err error) {
		response, err = connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.InspectKey, &kiloraftpb.InspectKeyRequest{Key: key})
		return err
	})
	if err != nil {
		return err
	}
	r.Replica, r.Leading, r.GCThreshold = response.GetReplica(), response.GetLeading(), response.GetGcThreshold()
	r.LastRevision, r.Applied, r.More = response.GetLastRevision(), response.GetApplied(), response.GetMore()
	r.Versions = output.ConvertAll(response.GetVersions(), newVersionRecord)
	r.Parts = output.ConvertAll(response.GetParts(), func(p *kiloraftpb.HeldPart) partRecord {
		return partRecord{p.GetAttempt(), p.GetAgeSeconds(), shard.FormatKey(p.GetAnchor()), p.GetMayWrite()}
	})
	r.Decisions = output.ConvertAll(response.GetDecisions(), func(d *kiloraftpb.KeyDecision) decisionRecord {
		return decisionRecord{d.GetAttempt(), d.GetRevision(), d.GetHeld(), output.ConvertAll(d.GetParts(), shard.FormatKey)}
	})
	return nil
}

func writeKey(w io.Writer, r *keyRecord) error {
	fmt.Fprintf(w, "key %s is in shard %d, from %s to %s, epoch %s\n\n", r.Key, r.Shard, describe.Bound(r.Start), describe.Bound(r.End), r.Epoch)
	var rows [][]string
	for _, p := range r.Replicas {
		row := []string{output.Decimal(p.Node), output.Decimal(p.Replica), p.Error}
		if p.Error == "" {
			row = []string{output.Decimal(p.Node), output.Decimal(p.Replica), p.state(), output.Decimal(p.GCThreshold), output.Decimal(p.LastRevision), output.Decimal(p.Applied), p.versionsText()}
		}
		rows = append(rows, row)
	}
	if err := output.WriteTable(w, []string{"NODE", "REPLICA", "STATE", "GC THRESHOLD", "LAST REVISION", "APPLIED", "VERSIONS"}, rows); err != nil {
		return err
	}
	if err := writeTransactions(w, r); err != nil {
		return err
	}
	// Replicas with the same versions share a table.
	for i, p := range r.Replicas {
		first := slices.IndexFunc(r.Replicas, func(other keyReplicaRecord) bool { return other.sameVersions(&p) })
		if len(p.Versions) == 0 || p.Error != "" || first < i {
			continue
		}
		if err := writeVersions(w, r.nodesWith(&p), &p); err != nil {
			return err
		}
	}
	return nil
}

// writeTransactions writes what replicas have of transactions that are not over.
func writeTransactions(w io.Writer, r *keyRecord) error {
	var parts, decisions [][]string
	for _, replica := range r.Replicas {
		for _, p := range replica.Parts {
			age, blocks := "–", "writes"
			if replica.Leading {
				age = words.Elapsed(p.AgeSeconds)
			}
			if p.MayWrite {
				blocks = "reads and writes"
			}
			parts = append(parts, []string{output.Decimal(replica.Node), p.Attempt, age, blocks, p.Anchor})
		}
		for _, d := range replica.Decisions {
			decisions = append(decisions, []string{output.Decimal(replica.Node), d.Attempt, output.Decimal(d.Revision), strings.Join(d.Parts, ", ")})
		}
	}
	if len(parts) > 0 {
		fmt.Fprint(w, "\ntransactions over several shards that block the key:\n")
		if err := output.WriteTable(w, []string{"NODE", "ATTEMPT", "AGE", "BLOCKS", "DECIDED BY THE SHARD OF"}, parts); err != nil {
			return err
		}
	}
	if len(decisions) == 0 {
		return nil
	}
	fmt.Fprint(w, "\ntransactions that were decided here, and that other shards may still wait for:\n")
	return output.WriteTable(w, []string{"NODE", "ATTEMPT", "REVISION", "A KEY IN EACH OF THEM"}, decisions)
}

func (r *keyReplicaRecord) state() string {
	switch {
	case r.Leading:
		return "leader"
	case r.Role != shard.Voter.String():
		return r.Role
	}
	return "follower"
}

func (r *keyReplicaRecord) versionsText() string {
	text := words.Count(len(r.Versions))
	if r.More {
		text += " or more"
	}
	return text
}

func (r *keyReplicaRecord) sameVersions(o *keyReplicaRecord) bool {
	return r.Error == "" && o.Error == "" && r.More == o.More && slices.Equal(r.Versions, o.Versions)
}

// nodesWith names the nodes whose replicas have the same versions as p.
func (r *keyRecord) nodesWith(p *keyReplicaRecord) string {
	var nodes []uint64
	for i := range r.Replicas {
		if r.Replicas[i].sameVersions(p) {
			nodes = append(nodes, r.Replicas[i].Node)
		}
	}
	return words.IDs("node", nodes)
}

func writeVersions(w io.Writer, nodes string, r *keyReplicaRecord) error {
	fmt.Fprintf(w, "\nversions on %s, newest first:\n", nodes)
	var rows [][]string
	for _, v := range r.Versions {
		created, version := "–", "–"
		if v.Version != 0 {
			created, version = output.Decimal(v.CreateRevision), output.Decimal(v.Version)
		}
		rows = append(rows, []string{output.Decimal(v.Revision), v.Kind, words.Size(v.Bytes), created, version, cmp.Or(v.Lease, "–"), fmt.Sprintf("%s/%d", v.Session, v.Sequence)})
	}
	if err := output.WriteTable(w, []string{"REVISION", "KIND", "SIZE", "CREATED", "VERSION", "LEASE", "OPERATION"}, rows); err != nil || !r.More {
		return err
	}
	_, err := fmt.Fprintln(w, "… and older ones")
	return err
}
