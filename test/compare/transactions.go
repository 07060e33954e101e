package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// transactionsStartPause follows the start of the stores. Until Kiloraft has measured the distance between its nodes,
// its writes may take another path.
const transactionsStartPause = 5 * time.Second

// transactionsConfig holds the flags of the part transactions.
type transactionsConfig struct {
	shapes          []string
	roundTripMillis []int
	shards          []int
	clients         []int
	members         []int
	duration        time.Duration // of each figure in each round
}

func (c *config) addTransactionsFlags(f *flags) {
	o := &c.transactions
	f.choices(&o.shapes, "transactions", load.ShapeNames(), "the part transactions runs these `LOADS`")
	f.numbers(&o.roundTripMillis, "transactions-round-trips", "0,2", 0, 200,
		"the part transactions has round trips of these `MILLISECONDS` between the members")
	f.numbers(&o.shards, "transactions-shards", "1,24", 1, load.Buckets,
		"the part transactions has its keys in these `NUMBERS` of shards")
	f.numbers(&o.clients, "transactions-clients", "1,8,32", 1, 1000,
		"the part transactions has these `NUMBERS` of clients, except in the loads go-*")
	f.numbers(&o.members, "transactions-members", "3,5", clusterNodes, 7,
		"the part transactions has these `NUMBERS` of members; all but the first get only the last round trip, "+
			"the first number of shards and the middle number of clients")
	bounded(f, &o.duration, "transactions-time", 500*time.Millisecond, 100*time.Millisecond, time.Minute,
		"the part transactions measures each figure for `DURATION` in each of -rounds")
}

// topology is what the clusters that run side by side have in common.
type topology struct {
	Members         int `json:"members"`
	RoundTripMillis int `json:"round_trip_ms"`
}

func (t topology) String() string {
	return fmt.Sprintf("%d members, %d ms apart", t.Members, t.RoundTripMillis)
}

// transactionsPlan is what is measured in one topology.
type transactionsPlan struct {
	topology
	shards, clients []int
}

// plans gives every combination to the first number of members, and a single one to each of the others.
func (o *transactionsConfig) plans() (list []transactionsPlan) {
	for _, millis := range o.roundTripMillis {
		list = append(list, transactionsPlan{topology{o.members[0], millis}, o.shards, o.clients})
	}
	lastRoundTrip, middleClients := o.roundTripMillis[len(o.roundTripMillis)-1], o.clients[len(o.clients)/2]
	for _, members := range o.members[1:] {
		list = append(list, transactionsPlan{topology{members, lastRoundTrip}, o.shards[:1], []int{middleClients}})
	}
	return list
}

// clientsOf returns the numbers of clients with which a load runs.
func (p *transactionsPlan) clientsOf(shape string) []int {
	if n := load.GoClients(shape); n > 0 {
		return []int{n}
	}
	return p.clients
}

// runsShape reports whether a store gets a load. The Go client is that of the current build, and other binaries may
// lack what it uses.
func runsShape(s system, shape string) bool {
	return load.GoClients(shape) == 0 || !isOtherBinary(s.name)
}

func (o *transactionsConfig) warmup() time.Duration { return min(time.Second, o.duration/5) }

// transactionsSystems returns etcd, and each Kiloraft with each number of shards.
func (c *config) transactionsSystems(shards []int) (list []system) {
	for i, n := range shards {
		for _, s := range c.regressionStores() {
			if s.name != etcdSystem {
				s.shards = n
			}
			if s.name != etcdSystem || i == 0 {
				list = append(list, s)
			}
		}
	}
	return list
}

func (c *config) transactionsTime() (total time.Duration) {
	const start, connectAndCheck = 3 * time.Second, 150 * time.Millisecond
	o := &c.transactions
	for _, p := range o.plans() {
		total += transactionsStartPause
		for _, s := range c.transactionsSystems(p.shards) {
			total += start
			for _, shape := range o.shapes {
				if runsShape(s, shape) {
					total += times(len(p.clientsOf(shape))*c.rounds, connectAndCheck+o.warmup()+o.duration)
				}
			}
		}
	}
	return total
}

func (c *config) measureTransactions(ctx context.Context, r *report) error {
	if err := c.buildRelease(true); err != nil {
		return err
	}
	r.Transactions.Seconds = c.transactions.duration.Seconds()
	for _, p := range c.transactions.plans() {
		if err := c.measurePlan(ctx, &r.Transactions, p); err != nil {
			return fmt.Errorf("%v: %w", p.topology, err)
		}
	}
	return nil
}

// measurePlan starts all stores, so that they can take turns at each figure. Only one of them has a load at a time.
func (c *config) measurePlan(ctx context.Context, r *transactionsReport, p transactionsPlan) (err error) {
	var stores []*transactionsStore
	defer func() {
		for _, s := range stores {
			err = errors.Join(err, s.stop())
		}
	}()
	for _, system := range c.transactionsSystems(p.shards) {
		s, err := newTransactionsStore(system, p.topology)
		if err != nil {
			return err
		}
		stores = append(stores, s)
		logf("%v: starting %v", p.topology, s)
		if err := s.start(ctx, c); err != nil {
			return fmt.Errorf("starting %v: %w", s, err)
		}
	}
	if !bench.Sleep(ctx, transactionsStartPause) {
		return ctx.Err()
	}
	for _, shape := range c.transactions.shapes {
		chosen := slices.DeleteFunc(slices.Clone(stores), func(s *transactionsStore) bool {
			return !runsShape(s.system, shape)
		})
		for _, s := range chosen {
			if err := s.gatherLeaders(ctx); err != nil { // an election may have moved one
				return fmt.Errorf("%v: %w", s, err)
			}
		}
		for _, clients := range p.clientsOf(shape) {
			if err := c.alternate(ctx, r, chosen, transactionsLoad{p.topology, shape, clients}); err != nil {
				return err
			}
		}
	}
	return nil
}

// alternate gives a load to each store in each round.
func (c *config) alternate(
	ctx context.Context, r *transactionsReport, stores []*transactionsStore, l transactionsLoad,
) error {
	return takeTurns(c.rounds, stores, func(s *transactionsStore, _ int) error {
		round, err := s.measure(ctx, c, l)
		if err != nil {
			return fmt.Errorf("%s, %d clients, %v: %w", l.Shape, l.Clients, s, err)
		}
		r.add(l, s.system.name, s.system.shards, round)
		logf("%v, %v: %s/s, %d errors", l, s, numberText(round.OpsPerSec), round.Errors+round.WrongResults)
		return nil
	})
}
