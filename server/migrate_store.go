package server

// A node runs only at clusterversion.Oldest or later, so it raises an older store before it sends anything. That cannot
// be undone, and a node with an older binary exits when it meets a raised one. So the node first asks its peers:
//
//	a peer runs below Oldest                                  exit, and leave the store as it is
//	else, a peer runs at Oldest or later                      migrate: the cluster has decided
//	else, a quorum of the meta shard's voters waits here      migrate: the older nodes cannot serve without them
//	else                                                      wait, and ask again
//
// Invariant: a restart with this binary stops no node that could have served without it. Silence therefore decides
// nothing, because a silent peer may return with the older binary. Waiting costs no availability, since no cluster
// serves without that quorum.
//
// The data does not depend on these rules: a raised node exchanges no Raft message with an older one. The meta shard's
// record of the version follows the stores, as it does after a recovery (node/cluster_version.go).

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	// migrationPoll is the time between two questions to the peers.
	migrationPoll = 200 * time.Millisecond
	// migrationLogInterval is the time between two log entries of a node that waits.
	migrationLogInterval = 10 * time.Second
	// peersNamedMax bounds the peers that a message names.
	peersNamedMax = 5
	// migratesSince is the version of the first binary that never runs below clusterversion.Oldest.
	migratesSince = clusterversion.V15
)

const migrationWaitsFor = "a quorum of its cluster to start with this binary, before it migrates its store"

// migrateStore raises a store that has an identity to the oldest version at which this binary runs.
func (s *server) migrateStore(ctx context.Context) error {
	found := s.engine.Gate().State()
	if found.Active >= clusterversion.Oldest {
		return nil
	}
	m, ok, err := s.engine.Membership()
	if err != nil || !ok {
		return err
	}
	if found.Minimum < clusterversion.Oldest { // otherwise a finalization, or an interrupted migration, has decided
		if err := s.awaitPeers(ctx, m, "cluster version "+found.Minimum.Describe()); err != nil {
			return err
		}
	}
	if err := s.engine.RaiseMinimum(clusterversion.Oldest); err != nil {
		return fmt.Errorf("store %s: %w", s.cfg.Store, err)
	}
	_, err = await.Result(ctx, func(done func(struct{}, error)) {
		if err := s.engine.RaiseActive(clusterversion.Oldest, func() { done(struct{}{}, nil) }); err != nil {
			done(struct{}{}, err)
		}
	})
	if err == nil {
		s.log.Info("migrated the store", "from_version", found.Active, "version", clusterversion.Oldest)
	}
	return err
}

// awaitPeers returns nil once the store may be migrated. age describes the store, for the refusal.
func (s *server) awaitPeers(ctx context.Context, m storage.Membership, age string) error {
	s.identity.Cluster = m.Identity.Cluster // calls to peers name it
	var loggedAt time.Time
	for {
		answers := s.askPeers(m)
		if older := peersIn(answers, peerOlder); older != "" {
			return errOlderPeers(s.cfg.Store, age, older)
		}
		if mayMigrate(m, answers) {
			return nil
		}
		if loggedAt.IsZero() {
			// Only now do peers count this node. One that exits at once must not complete their quorum.
			defer s.answerWithoutNode(m.Identity, migrationWaitsFor)()
			s.health.waitsSince.Store(new(time.Now()))
			defer s.health.waitsSince.Store(nil)
		}
		if time.Since(loggedAt) >= migrationLogInterval {
			loggedAt = time.Now()
			s.log.Warn("waiting for "+migrationWaitsFor+". If a peer has a new address, pass it in --join. If the "+
				"quorum is lost for good, see `kiloraft debug recover --help`", "unreachable", peersIn(answers, peerSilent))
		}
		if err := retry.Sleep(ctx, migrationPoll); err != nil {
			return err
		}
	}
}

func errOlderPeers(store, age, peers string) error {
	oldest, _ := clusterversion.Lookup(clusterversion.Oldest)
	return fmt.Errorf("store %s is at %s, and was not migrated, because older nodes are running: %s. Either stop all "+
		"nodes and then start each with this binary, which cannot be rolled back; or start this node with its previous "+
		"binary, upgrade node by node to Kiloraft %s, and run `kiloraft upgrade finalize` before you use this binary",
		store, age, peers, oldest.Release)
}

// peerState is what a peer's answer means for a migration.
type peerState int

const (
	peerSilent   peerState = iota // no node of this cluster has answered
	peerOlder                     // it runs below clusterversion.Oldest
	peerWaiting                   // its binary migrates stores too, and it does not run yet
	peerMigrated                  // it runs, and its store is at clusterversion.Oldest or later
)

type peerAnswer struct {
	address string
	node    shard.NodeID
	state   peerState
	detail  string // for people
}

// mayMigrate decides on answers of which none is peerOlder.
func mayMigrate(m storage.Membership, answers []peerAnswer) bool {
	if slices.ContainsFunc(answers, func(a peerAnswer) bool { return a.state == peerMigrated }) {
		return true
	}
	return rollcall.IsQuorum(&m.Meta, func(id shard.NodeID) bool {
		return id == m.Identity.Node ||
			slices.ContainsFunc(answers, func(a peerAnswer) bool { return a.node == id && a.state == peerWaiting })
	})
}

// peersIn lists the peers in a state, or returns "".
func peersIn(answers []peerAnswer, state peerState) string {
	var named []string
	for _, a := range answers {
		if a.state == state {
			named = append(named, fmt.Sprintf("%s (%s)", a.address, a.detail))
		}
	}
	if more := len(named) - peersNamedMax; more > 0 {
		named = append(named[:peersNamedMax], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(named, ", ")
}

// askPeers asks all addresses at once that the store or --join has for other nodes.
func (s *server) askPeers(m storage.Membership) []peerAnswer {
	addresses := slices.Clone(s.cfg.Join)
	for id, known := range m.Addresses {
		if id != m.Identity.Node {
			addresses = append(addresses, known.Address)
		}
	}
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool { return address == s.advertise })
	answers := make([]peerAnswer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() { answers[i] = s.askPeer(m.Identity.Cluster, address) })
	}
	asking.Wait()
	return answers
}

func (s *server) askPeer(cluster shard.ClusterID, address string) peerAnswer {
	said, err := await.Result(context.Background(), func(done func(join.Introduction, error)) {
		s.peers.Introduce(address, clusterCheckTimeout, done)
	})
	a := peerAnswer{address: address, node: said.Node}
	switch {
	case err != nil:
		a.detail = err.Error()
	case said.Cluster != cluster:
		a.detail = "it is no node of this cluster"
	case said.Newest >= migratesSince && isUndecided(said):
		a.state = peerWaiting
	case said.Newest >= migratesSince, said.Newest >= clusterversion.Oldest && s.isFinalized(address):
		a.state = peerMigrated
	case said.Newest >= clusterversion.Oldest:
		a.state, a.detail = peerOlder, fmt.Sprintf("node %d, not finalized at version %d", said.Node, clusterversion.Oldest)
	default:
		a.state, a.detail = peerOlder, fmt.Sprintf("node %d, with a binary of version %d", said.Node, said.Newest)
	}
	return a
}

// isFinalized reports whether the node at an address says that its store is raised to clusterversion.Oldest. Its
// cluster then waits for this node, which was down during the finalization.
func (s *server) isFinalized(address string) bool {
	report, err := await.Result(context.Background(), func(done func(*pb.NodeReportResponse, error)) {
		s.peers.Report(address, node.ReportQuery{LeadingOnly: true}, clusterCheckTimeout, done)
	})
	return err == nil && api.ToClusterVersions(report.GetNode().GetClusterVersions()).Minimum >= clusterversion.Oldest
}
