package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

// transactionsStore is a cluster of the part transactions. Its first member has all leaders, and the clients are next
// to it. Those of the loads that compare the Go clients are next to the second member.
type transactionsStore struct {
	runningStore
	roundTrip time.Duration // 0: there is no proxy
	proxied   []string      // the members' endpoints behind the proxy
	endDelays func() error  // of the last placeClients; nil before the first
}

func newTransactionsStore(s system, t topology) (*transactionsStore, error) {
	cluster, err := newCluster()
	if err != nil {
		return nil, err
	}
	cluster.size = t.Members
	return &transactionsStore{
		runningStore: runningStore{system: s, cluster: cluster},
		roundTrip:    times(t.RoundTripMillis, time.Millisecond),
	}, nil
}

func (s *transactionsStore) String() string { return storeText(s.system.name, s.system.shards) }

func (s *transactionsStore) start(ctx context.Context, c *config) error {
	if s.roundTrip > 0 {
		s.cluster.addProxy()
		s.cluster.proxy.Delay(s.cluster.links(), s.roundTrip/2)
	}
	if err := s.startAndConnect(ctx); err != nil {
		return err
	}
	var err error
	if s.proxied, err = s.cluster.advertise(s.cluster.endpoints()); err != nil {
		return err
	}
	filling, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := load.FillAccounts(filling, s.nodeClients[0]); err != nil {
		return fmt.Errorf("filling: %w", err)
	}
	if s.system.name == etcdSystem {
		return nil
	}
	return s.split(ctx, c)
}

// placeClients puts the round trip between the clients and all members but one, from 0. It returns the endpoints at
// which the clients reach the members.
func (s *transactionsStore) placeClients(near int) (endpoints []string) {
	c := s.cluster
	if s.roundTrip == 0 {
		return c.endpoints()
	}
	if s.endDelays != nil {
		_ = s.endDelays() // it never fails
	}
	var distant []int
	for i := range c.size {
		if i != near {
			distant = append(distant, i+1)
		}
	}
	s.endDelays = c.proxy.Delay(proxy.Between([]int{proxy.External}, distant), s.roundTrip/2)
	endpoints = slices.Clone(s.proxied)
	endpoints[near] = c.endpoints()[near]
	return endpoints
}

// split divides the keys evenly, and keeps placement from changing the shards or their leaders.
func (s *transactionsStore) split(ctx context.Context, c *config) error {
	if err := errors.Join(c.command(ctx, s.cluster, "placement", "pause"), c.keepShards(ctx, s.cluster)); err != nil {
		return err
	}
	if err := s.gatherLeaders(ctx); err != nil { // there are fewer to move before the split
		return err
	}
	shards := s.system.shards
	splitKey := func(i int) string { return load.BucketPrefix(i * load.Buckets / shards) }
	return c.splitInto(ctx, s.cluster, shards, splitKey)
}

// measure runs a load once.
func (s *transactionsStore) measure(ctx context.Context, c *config, l transactionsLoad) (transactionsRound, error) {
	t := c.task(s.cluster, load.Transactions, l.Clients)
	t.Shape, t.Warmup, t.Duration = l.Shape, c.transactions.warmup(), c.transactions.duration
	if load.GoClients(l.Shape) == 0 {
		t.Endpoints = s.placeClients(0)
	} else { // etcd's client uses only the nearest member, and Kiloraft's finds the others itself
		t.Endpoints = s.placeClients(1)[1:2]
		if s.system.name != etcdSystem {
			t.NativeEndpoint, t.NativeCertsDir = s.cluster.Nodes[1].Advertise, s.cluster.memberCertsDir()
		}
	}
	// Each member of etcd counts all entries, and each node of Kiloraft those that it proposes.
	entries := "etcd_server_proposals_committed_total"
	t.Metrics = []string{"http://" + s.cluster.Nodes[0].Address + "/metrics"}
	if s.system.name != etcdSystem {
		entries, t.Metrics = "kiloraft_entries_total", nil
		for _, n := range s.cluster.Nodes {
			t.Metrics = append(t.Metrics, "http://"+n.HTTP+"/metrics")
		}
	}
	result, err := runLoad(ctx, c.self, t)
	if err := errors.Join(s.cluster.exitError(), err); err != nil {
		return transactionsRound{}, err
	}
	count, found := result.Counters[entries]
	if !found {
		return transactionsRound{}, fmt.Errorf("there is no metric %s", entries)
	}
	result.Counters = nil // hundreds of them in each round would fill the report
	return transactionsRound{Result: *result, Entries: count}, nil
}

// stop kills the nodes, which saves the time in which they would hand over their leaderships.
func (s *transactionsStore) stop() error {
	s.closeClients()
	s.cluster.Stop(syscall.SIGKILL)
	return s.cluster.stop()
}
