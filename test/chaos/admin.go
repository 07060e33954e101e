package main

import (
	"context"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// commandGrace is how much longer than its own --timeout a command may take.
const commandGrace = 20 * time.Second

// runCLI runs a kiloraft command on the cluster, as an operator does. If v is not nil, it decodes
// the command's JSON document into v.
func (c *cluster) runCLI(ctx context.Context, timeout time.Duration, v any, args ...string) error {
	return c.runCLIAt(ctx, timeout, c.Endpoints(), v, args...)
}

// runCLIAt is runCLI with chosen endpoints.
func (c *cluster) runCLIAt(ctx context.Context, timeout time.Duration, endpoints []string, v any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout+commandGrace)
	defer cancel()
	return c.Command(ctx, v, append(args, "--timeout", timeout.String(), "--endpoints", strings.Join(endpoints, ","))...)
}

// checkRecord is a part of a record of `kiloraft debug check`.
type checkRecord struct {
	Shard   uint64 `json:"shard"`
	Verdict string `json:"verdict"`
	Error   string `json:"error"`
}

func (c *cluster) status(ctx context.Context, timeout time.Duration) (s localcluster.Status, err error) {
	if err = c.runCLI(ctx, timeout, &s, "status"); s.Nodes > 0 {
		err = nil // the exit code says that a shard has no leader, and so does the status
	}
	return s, err
}

func (c *cluster) members(ctx context.Context, timeout time.Duration) (all []localcluster.Member, err error) {
	err = c.runCLI(ctx, timeout, &all, "node", "list")
	return all, err
}

func (c *cluster) shards(ctx context.Context, timeout time.Duration) (all []localcluster.Shard, err error) {
	err = c.runCLI(ctx, timeout, &all, "shard", "list")
	c.census.add(all)
	return all, err
}

// currentMember returns the ID of the newest member with an address, or 0. A node that loses its
// store joins again under a new ID at the same address.
func currentMember(all []localcluster.Member, address string) (id uint64) {
	for _, m := range all {
		if m.Address == address {
			id = max(id, m.ID)
		}
	}
	return id
}

// formerMembers returns the members that are former identities of a node.
func (c *cluster) formerMembers(all []localcluster.Member) (ids []uint64) {
	for _, m := range all {
		if m.ID != currentMember(all, m.Address) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
