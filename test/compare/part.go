package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

// part is a measurement that -parts selects.
type part struct {
	name    string
	flags   func(*config, *flags)       // may be nil
	needs   func(*config) error         // says what the machine lacks; may be nil
	takes   func(*config) time.Duration // about
	measure measureFunc
	tables  func(*report) []table // nil: its rows are in the table of another part
}

type measureFunc func(*config, context.Context, *report) error

// table is rows of cells. The first row is the heading.
type table = [][]string

// workloadsPart is selected by the names of its workloads, which share their clusters.
const workloadsPart = "workloads"

func isWorkload(name string) bool {
	return bench.Workload(name) != bench.Watch && slices.Contains(bench.Workloads, bench.Workload(name))
}

func partNames() (names []string) {
	for _, w := range bench.Workloads {
		if isWorkload(string(w)) {
			names = append(names, string(w))
		}
	}
	for _, p := range parts {
		if p.name != workloadsPart {
			names = append(names, p.name)
		}
	}
	return names
}

func (c *config) chooseParts(text string) error {
	names := strings.Split(text, ",")
	for _, name := range names {
		if isWorkload(name) {
			c.workloads = append(c.workloads, bench.Workload(name))
		}
	}
	for _, p := range parts {
		if slices.Contains(names, p.name) || (p.name == workloadsPart && len(c.workloads) > 0) {
			c.parts = append(c.parts, p)
		}
	}
	return checkChoices(names, partNames())
}

// checkMachine returns an error if the machine lacks what a part needs.
func (c *config) checkMachine() (err error) {
	for _, p := range c.parts {
		if p.needs != nil {
			err = errors.Join(err, p.needs(c))
		}
	}
	return err
}

// expectedTime returns about how long everything takes.
func (c *config) expectedTime() (total time.Duration) {
	for _, p := range c.parts {
		total += p.takes(c)
	}
	return total
}

// measure fills the report. After an error the report has what was measured before.
func (c *config) measure(ctx context.Context, r *report) error {
	if err := c.buildBinaries(); err != nil {
		return err
	}
	for _, p := range c.parts {
		if err := p.measure(c, ctx, r); err != nil {
			return fmt.Errorf("%s, %w", p.name, err)
		}
	}
	return nil
}

// everyRound measures each of some systems in every round.
func everyRound(systems func(*config) []system, measure func(*config, context.Context, *report, system, int) error) measureFunc {
	return func(c *config, ctx context.Context, r *report) error {
		return c.inTurns(systems(c), func(s system, round int) error { return measure(c, ctx, r, s, round) })
	}
}

// inPairs measures etcd and one Kiloraft in every round.
func inPairs(measure func(*config, context.Context, *report, system) error) measureFunc {
	return func(c *config, ctx context.Context, r *report) error {
		return c.inTurns(c.pair(), func(s system, _ int) error { return measure(c, ctx, r, s) })
	}
}

// pairsTime returns the time of inPairs, from that of one store in one round.
func (c *config) pairsTime(each time.Duration) time.Duration {
	return times(c.rounds*len(c.pair()), each)
}

// once measures each of some systems once.
func once(systems func(*config) []system, measure func(*config, context.Context, *report, system) error) measureFunc {
	return func(c *config, ctx context.Context, r *report) error {
		for _, s := range systems(c) {
			if err := measure(c, ctx, r, s); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
		return nil
	}
}

func times[N int | uint64](n N, d time.Duration) time.Duration { return time.Duration(n) * d }
