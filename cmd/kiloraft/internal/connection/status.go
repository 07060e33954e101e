package connection

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// BalanceTimeout is how long a command waits for the leaders to spread over the nodes.
const BalanceTimeout = 5 * time.Second

// LeadersBalanced reports whether the numbers of shards that the live nodes lead differ by 1 at most, or by a
// tenth. If leaders have a home, only its nodes count. Leaders that placement has gathered are where they should be.
func LeadersBalanced(s *kiloraftpb.StatusResponse) bool {
	least, most := uint64(math.MaxUint64), uint64(0)
	for _, n := range s.GetNodeInfos() {
		if n.GetLive() && (len(s.GetHome()) == 0 || slices.Contains(s.GetHome(), n.GetId())) {
			least, most = min(least, n.GetLeaders()), max(most, n.GetLeaders())
		}
	}
	return s.GetGatheredOn() != 0 || most-min(least, most) <= max(1, most/10)
}

// FullyReplicated reports whether a node may be stopped: all nodes are live and have caught up, and all shards are
// replicated and serve. A node that is gone for good counts until it is decommissioned.
func FullyReplicated(s *kiloraftpb.StatusResponse) bool {
	return ShardsReplicated(s) && s.GetNodesLive() == s.GetNodes() && s.GetShardsWithoutRevisions() == 0 &&
		!slices.ContainsFunc(s.GetNodeInfos(), describe.IsCatchingUp)
}

// ShardsReplicated reports whether all shards that a new cluster was asked for exist, no node is
// still joining, and every shard has a leader, and as many caught-up voters as the live nodes allow.
func ShardsReplicated(s *kiloraftpb.StatusResponse) bool {
	return s.GetShards() > 0 && len(s.GetJoining()) == 0 && s.GetInitialShards() == 0 && s.GetLeaderless() == 0 && s.GetUnderReplicated() == 0
}

// UnderReplicated returns the number of shards with too few caught-up voters, including those whose missing voters are
// on unreachable nodes.
func UnderReplicated(s *kiloraftpb.StatusResponse) uint64 {
	return max(s.GetShardsLackingVoters(), s.GetUnderReplicated())
}

// StatusPollIntervalMin and statusPollIntervalMax bound a PollPause.
const (
	StatusPollIntervalMin = 100 * time.Millisecond
	statusPollIntervalMax = 3 * time.Second
)

// PollPause returns the pause of a waiting command after a request that took some time. Such a request asks all nodes
// for a report, often while they are busiest. So the command keeps them at work for only a fifth of the time.
func (c *Conn) PollPause(took time.Duration) time.Duration {
	return max(min(4*took, statusPollIntervalMax, c.Timeout/3), StatusPollIntervalMin)
}

// WaitForStatus asks for the status until ready reports true, also while no endpoint answers.
// notReady, if not nil, gets every other status, or why there is none. When ctx ends,
// WaitForStatus returns the last status, if any, and an error that says what is missing. It does not wait
// for a right that the caller lacks.
func (c *Conn) WaitForStatus(ctx context.Context, ready func(*kiloraftpb.StatusResponse) bool, notReady func(*kiloraftpb.StatusResponse, error)) (*kiloraftpb.StatusResponse, error) {
	var last *kiloraftpb.StatusResponse
	var lastErr error
	for {
		asked := time.Now()
		s, err := c.Status(ctx)
		switch {
		case err == nil && ready(s):
			return s, nil
		case deniesCaller(err), errors.As(err, new(*otherClusterError)):
			return nil, err
		case err == nil:
			last, lastErr = s, nil
		case last == nil && lastErr == nil || !errors.Is(err, context.DeadlineExceeded):
			lastErr = err
		default:
			// The end of ctx has cut this request short. The result of the one before says more.
		}
		if notReady != nil && ctx.Err() == nil {
			notReady(s, err)
		}
		select {
		case <-time.After(c.PollPause(time.Since(asked))):
			continue
		case <-ctx.Done():
		}
		switch {
		case lastErr != nil:
			return last, fmt.Errorf("%w: %w", ctx.Err(), lastErr)
		case last != nil:
			return last, fmt.Errorf("%w: %s", ctx.Err(), ReplicationText(last))
		}
		return nil, fmt.Errorf("%w: no response from %s", ctx.Err(), strings.Join(c.Endpoints, ", "))
	}
}

// deniesCaller reports whether a node has answered that the caller may not ask. A refused handshake does not count: certificates
// may be about to change.
func deniesCaller(err error) bool {
	_, answered := err.(*shard.DeniedError)
	return answered || errors.Is(err, client.ErrLoginFailed)
}

// ReplicationText returns what is missing until a cluster is fully replicated.
func ReplicationText(s *kiloraftpb.StatusResponse) string {
	text := fmt.Sprintf("%d of %d nodes are live, %d of %d shards have no leader, %d are under-replicated",
		s.GetNodesLive(), s.GetNodes(), s.GetLeaderless(), s.GetShards(), UnderReplicated(s))
	if n := s.GetShardsWithoutRevisions(); n > 0 {
		text += fmt.Sprintf(", %d cannot allocate revisions", n)
	}
	for _, n := range s.GetNodeInfos() {
		if describe.IsCatchingUp(n) {
			text += fmt.Sprintf(", node %d is catching up", n.GetId())
		} else if n.GetDead() {
			text += fmt.Sprintf(", node %d is dead (start it, or decommission it)", n.GetId())
		}
	}
	if joining := s.GetJoining(); len(joining) > 0 {
		text += ", not joined yet: " + strings.Join(joining, ", ")
	}
	if n := s.GetInitialShards(); n > 0 {
		text += fmt.Sprintf(", %d shards are still to be created", n+1-min(s.GetShards(), n+1))
	}
	return text
}
