package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
)

// The outcomes of a run.
const (
	servedAll      = "served all"
	fellBehind     = "fell behind"
	failedRequests = "failed requests"
	failedRun      = "failed"
)

// outcome also returns the reason, unless the store has served all.
func (run sustainedRun) outcome() (outcome, reason string) {
	switch r := run.Result; {
	case run.Failure != "" || r == nil:
		return failedRun, run.Failure
	case r.Violations() > 0:
		return failedRun, r.Err().Error()
	case r.Errors > 0:
		return failedRequests, r.Err().Error()
	case r.NeverBegun > 0:
		return fellBehind, words.Count(r.NeverBegun) + " writes were due and never began"
	case r.Interrupted:
		return fellBehind, "its watches had not caught up " + durationText(drainTimeout) + " after the load"
	}
	return servedAll, ""
}

// sustainedColumn is a figure of a run.
type sustainedColumn struct {
	heading string
	value   func(sustainedRun) float64
}

var sustainedColumns = []sustainedColumn{
	{"served/s", func(r sustainedRun) float64 {
		return float64(r.Result.Ops) / r.config().Duration.Seconds()
	}},
	{"p50, ms", func(r sustainedRun) float64 { return cmp.Or(r.Result.Latency.P50, notMeasured) }},
	{"p99, ms", func(r sustainedRun) float64 { return cmp.Or(r.Result.Latency.P99, notMeasured) }},
	{"watch lag p99, ms", func(r sustainedRun) float64 { return cmp.Or(r.Result.WatchLag.P99, notMeasured) }},
	{"servers' CPU, %", func(r sustainedRun) float64 { return r.ServersCPU }},
	{"generator's, %", func(r sustainedRun) float64 { return r.GeneratorCPU }},
	{"a node's peak, MiB", func(r sustainedRun) float64 {
		return float64(r.MemoryBytes) / mebibyte
	}},
}

func (c sustainedColumn) of(run sustainedRun) float64 {
	if run.Result == nil {
		return notMeasured
	}
	return c.value(run)
}

func (run sustainedRun) name() string {
	return fmt.Sprintf("%s, %s nodes, round %d", run.System, words.Count(run.Nodes), run.Round)
}

func (run sustainedRun) line() string {
	outcome, reason := run.outcome()
	line := run.name() + ": " + outcome
	for _, column := range sustainedColumns {
		line += "; " + column.heading + ": " + numberText(column.of(run))
	}
	return strings.TrimSuffix(line+"; "+reason, "; ")
}

// addSustained keeps the runs sorted by nodes and round.
func (r *report) addSustained(run sustainedRun) {
	r.Sustained = append(r.Sustained, run)
	slices.SortStableFunc(r.Sustained, func(a, b sustainedRun) int { return cmp.Or(a.Nodes-b.Nodes, a.Round-b.Round) })
}

var sustainedStores = []string{etcdSystem, kiloraftName}

// sustainedLoads returns one run for each number of nodes.
func (r *report) sustainedLoads() []sustainedRun {
	return slices.CompactFunc(slices.Clone(r.Sustained), func(a, b sustainedRun) bool { return a.Nodes == b.Nodes })
}

func (r *report) sustainedRuns(store string, nodes int) []sustainedRun {
	isOther := func(run sustainedRun) bool { return run.System != store || run.Nodes != nodes }
	return slices.DeleteFunc(slices.Clone(r.Sustained), isOther)
}

// keptUp reports whether most of some runs have served all.
func keptUp(runs []sustainedRun) bool {
	served := 0
	for _, run := range runs {
		if outcome, _ := run.outcome(); outcome == servedAll {
			served++
		}
	}
	return 2*served > len(runs)
}

func outcomesText(runs []sustainedRun) string {
	var outcomes []string
	for _, run := range runs {
		outcome, _ := run.outcome()
		outcomes = append(outcomes, outcome)
	}
	return strings.Join(slices.Compact(outcomes), " / ")
}

func (r *report) sustainedTable() table {
	rows := table{{"sustained", "nodes", "outcome", "writes due/s"}}
	for _, column := range sustainedColumns {
		rows[0] = append(rows[0], column.heading)
	}
	for _, l := range r.sustainedLoads() {
		for _, store := range sustainedStores {
			runs := r.sustainedRuns(store, l.Nodes)
			if len(runs) == 0 {
				continue
			}
			row := []string{store, words.Count(l.Nodes), outcomesText(runs), numberText(l.config().WritesPerSecond())}
			for _, column := range sustainedColumns {
				var cells []string
				for _, run := range runs {
					cells = append(cells, numberText(column.of(run)))
				}
				row = append(row, strings.Join(cells, " / "))
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func (run sustainedRun) method() string {
	return "Each run lasts " + durationText(run.config().Duration) +
		", with three servers and the load generator on one machine."
}

// writeSustainedNotes writes the method, and why runs have not served all.
func (r *report) writeSustainedNotes(w io.Writer) {
	if len(r.Sustained) == 0 {
		return
	}
	fmt.Fprintln(w, r.Sustained[0].method())
	fmt.Fprintln(w, "A cell has a figure for each round. Latencies are those of the served writes.")
	for _, run := range r.Sustained {
		if outcome, reason := run.outcome(); outcome != servedAll {
			fmt.Fprintf(w, "- %s %s: %s\n", run.name(), outcome, reason)
		}
	}
	fmt.Fprintln(w)
}

// readSustained returns a report with the runs of some files. They must differ only in nodes and store.
func readSustained(files []string) (*report, error) {
	all, setup, seen := &report{}, "", map[string]bool{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var one report
		if json.Unmarshal(text, &one) != nil || len(one.Sustained) == 0 || one.Sustained[0].Round == 0 {
			return nil, fmt.Errorf("%s has no runs; name the output of -parts sustained -o json", file)
		}
		all.Machine, all.Etcd, all.Seconds = one.Machine, one.Etcd, 2*one.Sustained[0].Retention.Seconds()
		for _, run := range one.Sustained {
			own := fmt.Sprintf("%s, etcd %s, %d cores (%s), -sustained-time %v, -sustained-pods %d", one.Machine.Kiloraft, one.Etcd,
				one.Machine.Cores, one.Machine.Processor, 2*run.Retention, run.PodsPerNode)
			own += ", -kubernetes-version " + string(run.config().Version)
			setup = cmp.Or(setup, own)
			if own != setup {
				return nil, fmt.Errorf("%s is of %s, and %s of %s; measure one again", file, own, files[0], setup)
			}
			if seen[run.name()] {
				return nil, fmt.Errorf("%s repeats %s; name only one file with that run", file, run.name())
			}
			seen[run.name()] = true
			all.addSustained(run)
		}
	}
	return all, nil
}
