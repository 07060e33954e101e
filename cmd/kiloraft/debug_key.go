package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// keyRecord is what all replicas have of a key, as JSON.
type keyRecord struct {
	Key      string             `json:"key"`
	Shard    uint64             `json:"shard"`
	Start    string             `json:"start"`
	End      string             `json:"end"`
	Epoch    epochRecord        `json:"epoch"`
	Replicas []keyReplicaRecord `json:"replicas"`
}

// keyReplicaRecord is what one replica has of a key. If Error is set, only Node, Replica and
// Role are known.
type keyReplicaRecord struct {
	Node         uint64           `json:"node"`
	Replica      uint64           `json:"replica"`
	Role         string           `json:"role"`
	Leading      bool             `json:"leading"`
	GCThreshold  uint64           `json:"gc_threshold"`
	Floor        uint64           `json:"floor"` // deprecated: the former name of gc_threshold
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

func (a *app) debugKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "key KEY",
		Short: "Show what each replica has of a key",
		Long: "Show what each replica of a shard has of a key: every version that is not yet garbage collected, with the operation " +
			"that wrote it. Also show the replica's last revision, and its GC threshold, below which reads are refused, and " +
			"transactions over several shards that block the key. Each node " +
			"reads its own disk, whether it is up to date or not." + keyHelp,
		Example: `  kiloraft debug key hello
  kiloraft debug key hello -o json`,
		Args: argumentNames(1, "KEY"),
		RunE: a.runOnCluster(func(ctx context.Context, c *clusterConn, args []string) error {
			record, err := inspectKey(ctx, c, args[0])
			if err != nil {
				return err
			}
			return a.print(record, func(w io.Writer) error { return writeKey(w, record) })
		}),
	}
}

// inspectKey asks the node of every replica of the key's shard, at once. It fails if none of
// them answers.
func inspectKey(ctx context.Context, c *clusterConn, text string) (*keyRecord, error) {
	s, err := findShardByKey(ctx, c, text)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(text)
	if err != nil {
		return nil, err
	}
	nodes, err := c.listNodes(ctx)
	if err != nil {
		return nil, err
	}
	byID := make(map[uint64]*kiloraftpb.NodeInfo)
	for _, n := range nodes.GetNodes() {
		byID[n.GetId()] = n
	}
	info := newShardRecord(s)
	record := &keyRecord{Key: shard.FormatUserKey(key), Shard: info.ID, Start: info.Start, End: info.End, Epoch: info.Epoch,
		Replicas: convertAll(info.Replicas, func(m replicaRecord) keyReplicaRecord {
			return keyReplicaRecord{Node: m.Node, Replica: m.Replica, Role: m.Role, Versions: []versionRecord{}, Parts: []partRecord{}, Decisions: []decisionRecord{}}
		})}
	slices.SortFunc(record.Replicas, func(a, b keyReplicaRecord) int { return cmp.Compare(a.Node, b.Node) })
	var calls sync.WaitGroup
	for i := range record.Replicas {
		r := &record.Replicas[i]
		calls.Go(func() {
			if err := r.read(ctx, c, byID[r.Node], key); err != nil {
				r.Error = plainText(err.Error())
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
	return nil, fmt.Errorf("no replica of shard %d answers: %s", record.Shard, strings.Join(failures, "; "))
}

// read sets r to what a node has of a key.
func (r *keyReplicaRecord) read(ctx context.Context, c *clusterConn, node *kiloraftpb.NodeInfo, key []byte) error {
	ctx, cancel := attemptContext(ctx, 2) // a node that hangs leaves time to print the others
	defer cancel()
	var response *kiloraftpb.InspectKeyResponse
	err := c.withNode(ctx, node, func(c *clusterConn) (err error) {
		response, err = callCluster(ctx, c, kiloraftpb.ClusterClient.InspectKey, &kiloraftpb.InspectKeyRequest{Key: key})
		return err
	})
	if err != nil {
		return err
	}
	r.Replica, r.Leading, r.GCThreshold = response.GetReplica(), response.GetLeading(), response.GetGcThreshold()
	r.Floor = r.GCThreshold
	r.LastRevision, r.Applied, r.More = response.GetLastRevision(), response.GetApplied(), response.GetMore()
	r.Versions = convertAll(response.GetVersions(), newVersionRecord)
	r.Parts = convertAll(response.GetParts(), func(p *kiloraftpb.HeldPart) partRecord {
		return partRecord{p.GetAttempt(), p.GetAgeSeconds(), shard.FormatKey(p.GetAnchor()), p.GetMayWrite()}
	})
	r.Decisions = convertAll(response.GetDecisions(), func(d *kiloraftpb.KeyDecision) decisionRecord {
		return decisionRecord{d.GetAttempt(), d.GetRevision(), d.GetHeld(), convertAll(d.GetParts(), shard.FormatKey)}
	})
	return nil
}

func writeKey(w io.Writer, r *keyRecord) error {
	fmt.Fprintf(w, "key %s is in shard %d, from %s to %s, epoch %s\n\n", r.Key, r.Shard, boundText(r.Start), boundText(r.End), r.Epoch)
	var rows [][]string
	for _, p := range r.Replicas {
		row := []string{decimal(p.Node), decimal(p.Replica), p.Error}
		if p.Error == "" {
			row = []string{decimal(p.Node), decimal(p.Replica), p.state(), decimal(p.GCThreshold), decimal(p.LastRevision), decimal(p.Applied), p.versionsText()}
		}
		rows = append(rows, row)
	}
	if err := writeTable(w, []string{"NODE", "REPLICA", "STATE", "GC THRESHOLD", "LAST REVISION", "APPLIED", "VERSIONS"}, rows); err != nil {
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
				age = elapsedText(p.AgeSeconds)
			}
			if p.MayWrite {
				blocks = "reads and writes"
			}
			parts = append(parts, []string{decimal(replica.Node), p.Attempt, age, blocks, p.Anchor})
		}
		for _, d := range replica.Decisions {
			decisions = append(decisions, []string{decimal(replica.Node), d.Attempt, decimal(d.Revision), strings.Join(d.Parts, ", ")})
		}
	}
	if len(parts) > 0 {
		fmt.Fprint(w, "\ntransactions over several shards that block the key:\n")
		if err := writeTable(w, []string{"NODE", "ATTEMPT", "AGE", "BLOCKS", "DECIDED BY THE SHARD OF"}, parts); err != nil {
			return err
		}
	}
	if len(decisions) == 0 {
		return nil
	}
	fmt.Fprint(w, "\ntransactions that were decided here, and that other shards may still wait for:\n")
	return writeTable(w, []string{"NODE", "ATTEMPT", "REVISION", "A KEY IN EACH OF THEM"}, decisions)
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
	text := commas(uint64(len(r.Versions)))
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
	var nodes []string
	for i := range r.Replicas {
		if r.Replicas[i].sameVersions(p) {
			nodes = append(nodes, decimal(r.Replicas[i].Node))
		}
	}
	if len(nodes) == 1 {
		return "node " + nodes[0]
	}
	return "nodes " + strings.Join(nodes, ", ")
}

func writeVersions(w io.Writer, nodes string, r *keyReplicaRecord) error {
	fmt.Fprintf(w, "\nversions on %s, newest first:\n", nodes)
	var rows [][]string
	for _, v := range r.Versions {
		created, version := "–", "–"
		if v.Version != 0 {
			created, version = decimal(v.CreateRevision), decimal(v.Version)
		}
		rows = append(rows, []string{decimal(v.Revision), v.Kind, bytesText(v.Bytes), created, version, cmp.Or(v.Lease, "–"), fmt.Sprintf("%s/%d", v.Session, v.Sequence)})
	}
	if err := writeTable(w, []string{"REVISION", "KIND", "SIZE", "CREATED", "VERSION", "LEASE", "OPERATION"}, rows); err != nil || !r.More {
		return err
	}
	_, err := fmt.Fprintln(w, "… and older ones")
	return err
}
