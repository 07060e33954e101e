package main

import (
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// conditionFigures say what one store does under one condition.
type conditionFigures struct {
	Condition string `json:"condition"`
	System    string `json:"system"`
	Failure   string `json:"failure"` // why the run has no figures; "": it has

	// Failed counts every failed attempt, because kube-apiserver does not retry, and the writes that were never sent.
	Failed      uint64 `json:"failed_requests"`
	LostWatches uint64 `json:"lost_watches"`
	LostLeases  uint64 `json:"lost_leases"` // sessions, and the leases of Kubernetes' leader election
	Elections   uint64 `json:"elections"`
	// The latencies are those of successful writes. They and BytesPerWrite are 0 if there was none.
	MedianMillis  float64 `json:"median_ms"`
	P99Millis     float64 `json:"p99_ms"`
	BytesPerWrite float64 `json:"bytes_between_nodes_per_write"`
	// WorseThan has the systems than which a figure is clearly worse, by the heading of its column.
	WorseThan map[string][]string `json:"worse_than"`

	BusiestLinkMbits float64            `json:"busiest_link_mbit_per_sec"`
	Effect           string             `json:"effect"` // how hard the condition has hit; may be ""
	Load             *kubernetes.Report `json:"load"`
}

func (f *conditionFigures) addLoad(load *kubernetes.Report) {
	f.Load = load
	f.Failed += load.Errors + load.Retries + load.NeverBegun
	f.LostWatches += load.WatchesResumed + load.WatchesCompacted
	f.MedianMillis, f.P99Millis = load.Latency.P50, load.Latency.P99
}

// addTraffic follows addLoad.
func (f *conditionFigures) addTraffic(before, after linkTraffic) {
	for i := range min(len(before.bytes), len(after.bytes)) {
		bytes := float64(after.bytes[i] - before.bytes[i])
		f.BusiestLinkMbits = max(f.BusiestLinkMbits, 8*bytes/1e6/after.at.Sub(before.at).Seconds())
		if f.Load.Ops > 0 {
			f.BytesPerWrite += bytes / float64(f.Load.Ops)
		}
	}
}

// line describes the run in a progress message.
func (f *conditionFigures) line() string {
	if f.Failure != "" {
		return f.Failure
	}
	text := fmt.Sprintf("%s writes/s; failed %d (%d retried, %d never sent); p99 %s ms; busiest link %s Mbit/s",
		numberText(f.Load.OpsPerSec), f.Failed, f.Load.Retries, f.Load.NeverBegun, numberText(f.P99Millis),
		numberText(f.BusiestLinkMbits))
	if f.Effect != "" {
		text += "; " + f.Effect
	}
	if len(f.Load.FirstErrors) > 0 {
		text += "; " + strings.Join(f.Load.FirstErrors, "; ")
	}
	return text
}

// conditionColumn is a figure that is compared between the stores. A higher value is worse.
type conditionColumn struct {
	heading        string
	value          func(*conditionFigures) float64
	factor, margin float64 // see isClearlyHigher
	ofWrites       bool    // it has no value unless a write has succeeded
}

var conditionColumns = []conditionColumn{
	{heading: "failed requests", factor: 2, margin: 10,
		value: func(f *conditionFigures) float64 { return float64(f.Failed) }},
	{heading: "lost watches", factor: 2, margin: 1,
		value: func(f *conditionFigures) float64 { return float64(f.LostWatches) }},
	{heading: "lost leases", factor: 2, margin: 1,
		value: func(f *conditionFigures) float64 { return float64(f.LostLeases) }},
	// Replacing one leader can take two attempts.
	{heading: "elections", factor: 2, margin: 3,
		value: func(f *conditionFigures) float64 { return float64(f.Elections) }},
	{heading: "median, ms", factor: 1.5, margin: 20, ofWrites: true,
		value: func(f *conditionFigures) float64 { return f.MedianMillis }},
	// One stall of the machine sets the p99 of a short run.
	{heading: "p99, ms", factor: 2, margin: 250, ofWrites: true,
		value: func(f *conditionFigures) float64 { return f.P99Millis }},
	{heading: "between nodes, B/write", factor: 1.5, margin: 500, ofWrites: true,
		value: func(f *conditionFigures) float64 { return f.BytesPerWrite }},
}

// of returns the column's value in a run, or notMeasured.
func (c conditionColumn) of(f *conditionFigures) float64 {
	if f.Failure != "" || (c.ofWrites && f.Load.Ops == 0) {
		return notMeasured
	}
	return c.value(f)
}

// isClearlyWorse is false if either value is notMeasured.
func (c conditionColumn) isClearlyWorse(value, other float64) bool {
	return isClearlyHigher(value, other, c.factor, c.margin)
}
