package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/internal/chart"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// drawCharts writes a file for each chart that has results.
func (r *report) drawCharts(folder string) (err error) {
	if folder == "" {
		return nil
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	for name, svg := range map[string][]byte{
		"throughput.svg": r.throughputChart(), "distance.svg": r.distanceChart(), "sustained.svg": r.sustainedChart(),
		"overload.svg": r.overloadChart(),
	} {
		if svg != nil {
			err = errors.Join(err, os.WriteFile(filepath.Join(folder, name), svg, 0o644))
		}
	}
	return err
}

func (r *report) throughputChart() []byte {
	var labels []string
	var series []chart.Series
	for _, f := range r.Figures {
		if !slices.ContainsFunc(series, func(s chart.Series) bool { return s.Name == f.System }) {
			series = append(series, chart.Series{Name: f.System})
		}
	}
	rate := func(r *load.Result) float64 { return r.OpsPerSec }
	for _, etcd := range r.Figures {
		if etcd.System != etcdSystem {
			continue
		}
		labels = append(labels, fmt.Sprintf("%s, clients: %s", etcd.Workload, words.Count(etcd.Clients)))
		for i, s := range series {
			ratio := r.find(etcd.Workload, etcd.Clients, s.Name).median(rate) / etcd.median(rate)
			series[i].Values = append(s.Values, ratio)
		}
	}
	if len(labels) == 0 {
		return nil
	}
	return chart.Bars("Throughput relative to etcd (higher is better)", labels, series)
}

func (r *report) distanceChart() []byte {
	if len(r.Distance) == 0 {
		return nil
	}
	var labels []string
	series := []chart.Series{{Name: "etcd, at the leader"}, {Name: "Kiloraft, at the leader"},
		{Name: "etcd, elsewhere"}, {Name: "Kiloraft, elsewhere"}}
	for _, call := range siteCalls {
		etcdHome, etcdElsewhere := r.roundTrips(etcdSystem, call.name, true)
		home, elsewhere := r.roundTrips(kiloraftName, call.name, true)
		labels = append(labels, call.name)
		for i, trips := range []float64{etcdHome, home, etcdElsewhere, elsewhere} {
			series[i].Values = append(series[i].Values, trips)
		}
	}
	return chart.Bars("Round trips between distant nodes, under load (fewer is better)", labels, series)
}

// sustainedChart has a line for each store.
func (r *report) sustainedChart() []byte {
	if len(r.Sustained) == 0 {
		return nil
	}
	plot := chart.Plot{
		Title: "p99 write latency in ms (lower is better)", Format: numberText,
		XTitle: "Writes offered per second (top) and simulated Kubernetes nodes (bottom)",
		Notes: []string{r.Sustained[0].method(),
			"Points show the median of all rounds, and bars show the range."},
	}
	for _, l := range r.sustainedLoads() {
		rate := l.config().WritesPerSecond()
		plot.Ticks = append(plot.Ticks, chart.Tick{X: rate, Label: numberText(rate), Detail: words.Count(l.Nodes)})
	}
	for _, store := range sustainedStores {
		plot.Lines = append(plot.Lines, r.sustainedLine(store))
	}
	return plot.Draw()
}

// sustainedLine ends where the store falls behind, because its latency then only shows how long the run was.
func (r *report) sustainedLine(store string) chart.Line {
	line := chart.Line{Name: store}
	for _, l := range r.sustainedLoads() {
		runs, rate := r.sustainedRuns(store, l.Nodes), l.config().WritesPerSecond()
		if len(runs) > 0 && !keptUp(runs) {
			line.Name += ", falls behind at " + numberText(rate)
			break
		}
		var p99 []float64
		for _, run := range runs {
			if run.Result != nil && run.Result.Latency.P99 > 0 {
				p99 = append(p99, run.Result.Latency.P99)
			}
		}
		if len(p99) > 0 {
			point := chart.Point{X: rate, Y: median(p99), Lowest: slices.Min(p99), Highest: slices.Max(p99)}
			line.Points = append(line.Points, point)
		}
	}
	return line
}
