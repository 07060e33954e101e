package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/internal/calls"
)

// callsConfig holds the flags of the part calls.
type callsConfig struct {
	kinds  []calls.Kind
	shards []int
}

func (c *config) addCallsFlags(f *flags) {
	f.numbers(&c.calls.shards, "calls-shards", "1,48,256", 1, calls.Namespaces,
		"the part calls has its keys in these `NUMBERS` of shards")
	f.text("calls", ".", "the part calls times those whose names match this `REGEXP`", func(text string) error {
		pattern, err := regexp.Compile(text)
		if err != nil {
			return err
		}
		for _, kind := range calls.Kinds {
			if pattern.MatchString(kind.Name) {
				c.calls.kinds = append(c.calls.kinds, kind)
			}
		}
		if len(c.calls.kinds) == 0 {
			return errors.New("no kind of call has such a name; leave it out to see all")
		}
		return nil
	})
}

func (c *config) callsTime() time.Duration {
	return times(c.rounds*len(c.calls.shards), startAndStop+times(len(c.calls.kinds), 2*time.Second))
}

func (c *config) measureCalls(ctx context.Context, r *report) error {
	for range c.rounds {
		for _, shards := range c.calls.shards {
			if err := c.measureCallsWith(ctx, r, shards, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureCallsWith starts the stores that are not running yet, and then times the calls on all of them.
func (c *config) measureCallsWith(ctx context.Context, r *report, shards int, running []calls.Cluster) error {
	stores := c.allStores((*config).defaultKiloraft)
	if len(running) == len(stores) {
		return c.timeCalls(ctx, r, shards, stores, running)
	}
	s := stores[len(running)]
	return withCluster(ctx, s, func(cluster *cluster) error {
		if s.name != etcdSystem {
			if err := c.splitNamespaces(ctx, cluster, shards); err != nil {
				return err
			}
		}
		clients, err := calls.Open(ctx, cluster.endpoints())
		if err != nil {
			return err
		}
		defer clients.Close()
		return c.measureCallsWith(ctx, r, shards, append(running, clients))
	})
}

func (c *config) splitNamespaces(ctx context.Context, cluster *cluster, shards int) error {
	splitKey := func(i int) string { return calls.Namespace(i * calls.Namespaces / shards) }
	return errors.Join(c.keepShards(ctx, cluster), c.splitInto(ctx, cluster, shards, splitKey))
}

func (c *config) timeCalls(ctx context.Context, r *report, shards int, stores []system, running []calls.Cluster) error {
	if shards > 1 {
		bench.Sleep(ctx, balanceTimeout) // placement moves the new leaders
	}
	for _, kind := range c.calls.kinds {
		millis, err := kind.Measure(ctx, running)
		if err != nil {
			return err
		}
		for i, s := range stores {
			r.Calls.note(s.name, fmt.Sprintf("%s: %s", c.kiloraftSystem(shards).name, kind.Name), median(millis[i]))
		}
	}
	return nil
}
