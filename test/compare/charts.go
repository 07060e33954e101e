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
	return chart.Bars("Operations per second, to etcd's (more is better)", labels, series)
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

// sustainedChart has a line for the first run of each store and number of nodes.
func (r *report) sustainedChart() []byte {
	var series []chart.Series
	for _, run := range r.Sustained {
		s := chart.Series{Name: fmt.Sprintf("%s, %s nodes", run.System, words.Count(run.Nodes))}
		for _, p := range run.Periods {
			s.Values = append(s.Values, p.WriteP99Millis)
		}
		if !slices.ContainsFunc(series, func(other chart.Series) bool { return other.Name == s.Name }) {
			series = append(series, s)
		}
	}
	if len(series) == 0 {
		return nil
	}
	const title = "p99 of writes under the load of Kubernetes, ms"
	return chart.Lines(title, "tenths of kv.retention: minutes by default", series)
}
