package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
		"growth.svg": r.growthChart(),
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

// sustainedChart has a row for each number of nodes.
func (r *report) sustainedChart() []byte {
	if len(r.Sustained) == 0 {
		return nil
	}
	first := r.Sustained[0]
	grid := chart.Grid{
		Title: "Kubernetes' requests for " + durationText(first.config().Duration), Series: sustainedStores, Format: numberText,
		Notes: []string{first.method(), "Shorter is better, except for writes served. Each pair of bars has its own scale."},
	}
	if len(r.Sustained) > len(sustainedStores)*len(r.sustainedLoads()) {
		grid.Notes = append(grid.Notes, "A figure is the mean of the runs before and after the cores were swapped.")
	}
	columns := slices.DeleteFunc(slices.Clone(sustainedColumns), func(c sustainedColumn) bool { return c.charted == "" })
	for _, column := range columns {
		grid.Columns = append(grid.Columns, column.charted)
	}
	for _, l := range r.sustainedLoads() {
		grid.Rows = append(grid.Rows, r.sustainedChartRow(l.sustainedLoad, columns))
	}
	return grid.Draw()
}

func (r *report) sustainedChartRow(l sustainedLoad, columns []sustainedColumn) chart.Row {
	var warnings []string
	cells := make([][]float64, len(columns))
	for _, store := range sustainedStores {
		runs := r.sustainedRuns(store, l.Nodes)
		if outcomes := outcomesText(runs); outcomes != servedAll {
			warnings = append(warnings, store+" "+outcomes)
		}
		for i, column := range columns {
			var sides []float64
			for _, run := range runs {
				sides = append(sides, column.of(run))
			}
			cells[i] = append(cells[i], median(slices.DeleteFunc(sides, math.IsNaN)))
		}
	}
	label := fmt.Sprintf("%s nodes\n%s writes/s", words.Count(l.Nodes), numberText(l.config().WritesPerSecond()))
	return chart.Row{Label: label, Cells: cells, Note: strings.Join(warnings, "; ")}
}
