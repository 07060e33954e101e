package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

type conditionsConfig struct {
	chosen   []string
	nodes    int // of Kubernetes
	duration time.Duration
}

func (c *config) addConditionsFlags(f *flags) {
	var names []string
	for _, one := range allConditions {
		names = append(names, one.name)
	}
	o := &c.conditions
	f.choices(&o.chosen, "conditions", names, "the part conditions measures under these `CONDITIONS`")
	bounded(f, &o.nodes, "conditions-nodes", 2500, 50, 100_000,
		"the part conditions has the load of `N` nodes of Kubernetes")
	bounded(f, &o.duration, "conditions-time", 14*time.Second, 2*hangDelay, time.Hour,
		"the part conditions measures each system under each condition for `DURATION`")
}

func (c *config) conditionsTime() time.Duration {
	const startAndCheck = 10 * time.Second
	return times(len(c.conditions.chosen)*len(c.regressionStores()), startAndCheck+conditionWarmup+c.conditions.duration)
}

// measureConditions measures each store under each condition that the machine can provide. A run that fails is a
// result, and does not stop the others.
func (c *config) measureConditions(ctx context.Context, r *report) error {
	if err := c.buildRelease(true); err != nil {
		return err
	}
	for _, one := range allConditions {
		if !slices.Contains(c.conditions.chosen, one.name) {
			continue
		}
		if err := one.check(ctx); err != nil && ctx.Err() == nil {
			logf("skipping the condition %s: %v", one.name, err)
			r.Conditions.Unavailable = append(r.Conditions.Unavailable, unavailableCondition{one.name, err.Error()})
			continue
		}
		for _, s := range c.regressionStores() {
			began := time.Now()
			f := (&conditionRun{config: c, condition: one, runningStore: runningStore{system: s}}).measure(ctx)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			r.Conditions.add(f)
			logf("%s, %s (%.0f s): %s", one.name, s.name, time.Since(began).Seconds(), f.line())
		}
	}
	return nil
}

// check returns the reason why the machine cannot provide a condition.
func (c condition) check(ctx context.Context) (err error) {
	run := &conditionRun{}
	if err := run.createCluster(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, run.stop()) }()
	if _, err := run.cluster.advertise(make([]string, run.cluster.size)); err != nil {
		return fmt.Errorf("the proxy between the nodes needs Linux: %w", err)
	}
	if c.try == nil {
		return nil
	}
	return c.try(run, ctx)
}
