package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// commandGrace is how much longer than its own --timeout a command may take.
const commandGrace = 20 * time.Second

// runCLI runs a kiloraft command on the cluster, as an operator does. If v is not nil, it decodes
// the command's JSON document into v.
func (c *cluster) runCLI(ctx context.Context, timeout time.Duration, v any, args ...string) error {
	return c.runCLIAt(ctx, timeout, c.endpoints(), v, args...)
}

// runCLIAt is runCLI with chosen endpoints.
func (c *cluster) runCLIAt(ctx context.Context, timeout time.Duration, endpoints []string, v any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout+commandGrace)
	defer cancel()
	cmd := subprocess.Command(ctx, c.binary, append(args, "--timeout", timeout.String(), "-o", "json",
		"--certs-dir", c.certs, "--client", chaosClient, "--endpoints", strings.Join(endpoints, ","))...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	p, err := subprocess.Start(cmd, "")
	if err == nil {
		err = p.Wait()
	}
	if v != nil && stdout.Len() > 0 {
		if jsonErr := json.Unmarshal(stdout.Bytes(), v); err == nil {
			err = jsonErr
		}
	}
	if err != nil {
		return fmt.Errorf("kiloraft %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return nil
}

// Fields of the commands' JSON documents that are used here.

type status struct {
	Healthy         bool     `json:"healthy"`
	Nodes           int      `json:"nodes"`
	NodesLive       int      `json:"nodes_live"`
	Shards          int      `json:"shards"`
	UnderReplicated int      `json:"under_replicated"`
	Leaderless      int      `json:"leaderless"`
	Problems        []string `json:"problems"`
	Members         []member `json:"node_details"`
	Backup          struct {
		RestorableRevision shard.Revision `json:"restorable_revision"`
	} `json:"backup"`
}

type member struct {
	ID      uint64 `json:"id"`
	Address string `json:"address"`
	Live    bool   `json:"live"`
	State   string `json:"state"`
}

type shardRecord struct {
	ID       uint64 `json:"id"`
	Keyspace string `json:"keyspace"`
	Start    string `json:"start"` // readable; "": start of the keyspace
	End      string `json:"end"`
	Leader   uint64 `json:"leader"`
	Replicas []struct {
		Node uint64 `json:"node"`
		Role string `json:"role"`
	} `json:"replicas"`
}

func (s *shardRecord) has(node uint64) bool {
	for _, r := range s.Replicas {
		if r.Node == node {
			return true
		}
	}
	return false
}

type checkRecord struct {
	Shard   uint64 `json:"shard"`
	Verdict string `json:"verdict"`
	Error   string `json:"error"`
}

func (c *cluster) status(ctx context.Context, timeout time.Duration) (s status, err error) {
	if err = c.runCLI(ctx, timeout, &s, "status"); s.Nodes > 0 {
		err = nil // the exit code says that a shard has no leader, and so does the status
	}
	return s, err
}

func (c *cluster) members(ctx context.Context, timeout time.Duration) (all []member, err error) {
	err = c.runCLI(ctx, timeout, &all, "node", "list")
	return all, err
}

func (c *cluster) shards(ctx context.Context, timeout time.Duration) (all []shardRecord, err error) {
	err = c.runCLI(ctx, timeout, &all, "shard", "list")
	c.census.add(all)
	return all, err
}

// currentMember returns the ID of the newest member with an address, or 0. A node that loses its
// store joins again under a new ID at the same address.
func currentMember(all []member, address string) (id uint64) {
	for _, m := range all {
		if m.Address == address {
			id = max(id, m.ID)
		}
	}
	return id
}

// formerMembers returns the members that are former identities of a node.
func (c *cluster) formerMembers(all []member) (ids []uint64) {
	for _, m := range all {
		if m.ID != currentMember(all, m.Address) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
