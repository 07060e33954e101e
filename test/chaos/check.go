package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/sim"
)

// configure changes settings for a short run: a node counts as dead, and replicas are compared,
// after seconds.
func (c *cluster) configure(ctx context.Context) error {
	const busyChecksPerSecond = 20
	checkInterval := fmt.Sprint(5+c.busyShards/busyChecksPerSecond, "s")
	for _, s := range [][2]string{{"placement.dead_after", "5s"}, {"shard.check_interval", checkInterval}} {
		if err := c.runCLI(ctx, 10*time.Second, nil, "settings", "set", s[0], s[1]); err != nil {
			return err
		}
	}
	if c.upgrading {
		return nil
	}
	return c.useNewestVersion(ctx)
}

// awaitHealthy waits until the cluster reports that it is healthy. Meanwhile it starts nodes that
// are down, decommissions former members and undoes drains. Busy shards rest: a small machine cannot also rebuild them.
func (c *cluster) awaitHealthy(ctx context.Context, within time.Duration) error {
	c.healing.Add(1)
	defer c.healing.Add(-1)
	within += time.Duration(c.busyShards) * healTimeoutPerShard
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	last := errors.New("it does not answer")
	for ctx.Err() == nil {
		for _, n := range c.Nodes {
			if err := c.start(n); err != nil {
				return err
			}
		}
		s, err := c.status(ctx, 5*time.Second)
		switch {
		case err != nil && ctx.Err() == nil:
			last = err
		case err != nil:
		case c.isHealthy(&s):
			for _, n := range c.Nodes {
				n.allowExit(false)
			}
			return nil
		default:
			last = fmt.Errorf("%d of %d nodes are live, %d of %d shards have no leader, %d have too few caught-up voters; %s",
				s.NodesLive, s.Nodes, s.Leaderless, s.Shards, s.UnderReplicated, strings.Join(s.Problems, "; "))
			c.cleanUp(ctx, s.Members)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return fmt.Errorf("%w within %v: %w", ctx.Err(), within, last)
}

// isHealthy reports whether every node is a live member and there is no problem, other than the
// run's own upgrade.
func (c *cluster) isHealthy(s *localcluster.Status) bool {
	unexpected := func(problem string) bool { return !c.upgrading || !strings.HasPrefix(problem, "an upgrade is ") }
	return s.Healthy && s.Nodes == len(c.Nodes) && s.NodesLive == len(c.Nodes) && !slices.ContainsFunc(s.Problems, unexpected)
}

// cleanUp undoes what operators have started.
func (c *cluster) cleanUp(ctx context.Context, members []localcluster.Member) {
	for _, id := range c.formerMembers(members) {
		_ = c.runCLI(ctx, 5*time.Second, nil, "node", "decommission", fmt.Sprint(id))
	}
	for _, m := range members {
		if m.State == "draining" {
			_ = c.runCLI(ctx, 5*time.Second, nil, "node", "drain", fmt.Sprint(m.ID), "--undo")
		}
	}
}

// check checks everything that the run promises. All faults must be healed, and the clients
// stopped.
func check(ctx context.Context, c *cluster, wl *workload, r *report) error {
	if err := c.compareReplicas(ctx, r, 1); err != nil {
		return err
	}
	all, err := c.shards(ctx, 20*time.Second)
	if err != nil {
		return fmt.Errorf("the shards cannot be listed: %w", err)
	}
	r.merges = c.census.merges(all)
	if why := gapOrOverlap(all); why != "" {
		c.failures.fail("%s", why)
	}
	if err := wl.readAllKeys(ctx); err != nil {
		return fmt.Errorf("what was written cannot be read: %w", err)
	}
	if err := wl.repeatReads(ctx); err != nil {
		return fmt.Errorf("what was read at a revision cannot be read again: %w", err)
	}
	if err := wl.checkAccounts(ctx); err != nil {
		return fmt.Errorf("the accounts cannot be read: %w", err)
	}
	if err := wl.checkUniqueWrites(ctx); err != nil {
		return fmt.Errorf("unique keys cannot be read: %w", err)
	}
	if err := wl.checkWatchers(ctx); err != nil {
		return fmt.Errorf("the watchers: %w", err)
	}
	if err := wl.largeDeletes.check(&wl.watchers.mirrors[0].ranges); err != nil {
		return fmt.Errorf("large deletes: %w", err)
	}
	if r.backup != nil {
		if err := r.backup.check(ctx, wl.clients[0], r.cfg.seed); err != nil {
			return fmt.Errorf("the backup: %w", err)
		}
	}
	if wl.etcdWrites.Load() == 0 || wl.etcdReads.Load() == 0 {
		return errors.New("no write or no read through etcd's API has succeeded")
	}
	r.histories = wl.recorder.Keys()
	if err := wl.recorder.Check(porcupineTimeout); err != nil {
		if errors.Is(err, sim.ErrUnknown) {
			r.unknown++
		}
		wl.failures.fail("%v", err)
	}
	return wl.busy.check()
}

// gapOrOverlap describes a user key without a shard or with two, or returns "".
func gapOrOverlap(all []localcluster.Shard) string {
	next := make(map[string]localcluster.Shard)
	users := 0
	for _, s := range all {
		if s.Keyspace != "user" {
			continue
		}
		if other, reserved := next[s.Start]; reserved {
			return fmt.Sprintf("shards %d and %d both start at %q", other.ID, s.ID, s.Start)
		}
		next[s.Start] = s
		users++
	}
	at, passed := "", 0
	for {
		s, there := next[at]
		if !there {
			return fmt.Sprintf("no shard starts at %q, where another one ends", at)
		}
		delete(next, at) // so that a cycle ends here
		passed++
		if at = s.End; at == "" {
			break
		}
	}
	if passed < users {
		return fmt.Sprintf("%d of %d shards overlap others", users-passed, users)
	}
	return ""
}

// compareReplicas compares the replicas of all shards. It repeats a check that failed because a
// replica moved. With busy shards it compares one shard in stride.
func (c *cluster) compareReplicas(ctx context.Context, r *report, stride int) error {
	if c.busyShards > 0 {
		return c.compareManyReplicas(ctx, r, stride)
	}
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for {
		checks, err := c.debugCheck(ctx, "--all")
		switch {
		case err == nil:
			r.shards = len(checks)
			return nil
		case ctx.Err() != nil || c.failures.failed():
			return fmt.Errorf("replicas cannot be compared: %w", err)
		}
	}
}

// debugCheck runs `kiloraft debug check`, and fails the run if replicas differ.
func (c *cluster) debugCheck(ctx context.Context, args ...string) ([]checkRecord, error) {
	var checks []checkRecord
	err := c.runCLI(ctx, 20*time.Second, &checks, append([]string{"debug", "check"}, args...)...)
	for _, k := range checks {
		if k.Verdict == "differs" {
			c.failures.fail("the replicas of shard %d differ", k.Shard)
		}
	}
	return checks, err
}
