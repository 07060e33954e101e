package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// maxRatio is the highest p99 during splits and moves, as a multiple of the p99 without them.
const maxRatio = 2.0

// churnFigures are the results of churn. Latencies and gaps are in milliseconds.
type churnFigures struct {
	Peak   float64       `json:"peak"` // operations per second
	Rate   float64       `json:"rate"`
	Quiet  bench.Latency `json:"quiet_ms"`
	Busy   bench.Latency `json:"busy_ms"`
	Ratio  float64       `json:"p99_ratio"`
	Ops    uint64        `json:"ops"`
	Failed uint64        `json:"failed"`
	// Gaps by kind: "quiet", "split" and "move".
	Gaps   map[string]*gapFigures `json:"gaps"`
	Events []event                `json:"events"`
}

// gapFigures are the longest times without an answer, over all events of a kind, in milliseconds.
type gapFigures struct {
	Events int     `json:"events"`
	Took   float64 `json:"longest_took_ms"` // longest event
	All    float64 `json:"all_keys_ms"`
	Shard  float64 `json:"one_shard_ms"` // keys of the event's shard; quiet: of any shard
}

func (g *gapFigures) add(took, all, shard float64) {
	g.Events++
	g.Took, g.All, g.Shard = max(g.Took, took), max(g.All, all), max(g.Shard, shard)
}

// churn measures a steady load, first alone, then while shards are split and moved.
func churn(ctx context.Context, cluster *testCluster, r *report) error {
	// Placement must not split and move shards by itself.
	if err := cluster.setSetting(ctx, "placement.paused", "true"); err != nil {
		return err
	}
	f := churnFigures{Gaps: map[string]*gapFigures{"quiet": {}, splitEvent: {}, moveEvent: {}}}
	var err error
	if f.Peak, err = cluster.measurePeak(ctx); err != nil {
		return err
	}
	c := cluster.loadConfig()
	c.Warmup = warmup
	// At least 1, because a rate of 0 is a closed loop.
	c.Rate = math.Max(math.Floor(f.Peak/2), 1)
	f.Rate = c.Rate

	cluster.logf("peak: %s/s; load of %s/s without events for %v", count(f.Peak), count(f.Rate), cluster.Scale.Quiet)
	c.Duration = cluster.Scale.Quiet
	quiet, err := cluster.withLoad(ctx, c, func(ctx context.Context) error { return cluster.measureQuietGaps(ctx, f.Gaps["quiet"]) })
	if err != nil {
		return err
	}

	cluster.logf("load of %s/s with %d splits and %d moves for %v", count(f.Rate), cluster.Scale.Splits, cluster.Scale.Moves, cluster.Scale.Busy)
	c.Duration = cluster.Scale.Busy
	busy, err := cluster.withLoad(ctx, c, func(ctx context.Context) error {
		f.Events = cluster.runEvents(ctx)
		return nil
	})
	if err != nil {
		return err
	}

	f.Quiet, f.Busy = quiet.Latency, busy.Latency
	f.Ratio = f.Busy.P99 / math.Max(f.Quiet.P99, 0.001)
	f.Ops, f.Failed = quiet.Ops+busy.Ops, quiet.Errors+busy.Errors
	for _, e := range f.Events {
		if e.Error != "" {
			r.fail("%s of shard %d: %s", e.Kind, e.Shard, e.Error)
			continue
		}
		f.Gaps[e.Kind].add(e.Took, e.GapAll, e.GapShard)
	}
	r.checkLoad("quiet", quiet)
	r.checkLoad("with splits and moves", busy)
	if cluster.Scale.Strict && f.Ratio > maxRatio {
		r.fail("p99 with splits and moves is %.2f times the p99 without; the limit is %g times", f.Ratio, maxRatio)
	}
	f.report(r)
	return nil
}

// measureQuietGaps measures the gaps of all keys, and of each shard's keys, without events.
func (cluster *testCluster) measureQuietGaps(ctx context.Context, g *gapFigures) error {
	began := time.Now()
	shards, err := cluster.shards(ctx)
	if err != nil {
		return err
	}
	all := cluster.gapClient.watch(span{})
	var each []*gapWatch
	for _, one := range shards {
		each = append(each, cluster.gapClient.watch(spanOf(one)))
	}
	bench.Sleep(ctx, cluster.Scale.Quiet-time.Since(began))
	g.All = toMillis(cluster.gapClient.end(all))
	for _, w := range each {
		g.Shard = max(g.Shard, toMillis(cluster.gapClient.end(w)))
	}
	return nil
}

func (f *churnFigures) report(r *report) {
	r.setFigures(f)
	rows := [][]string{{"", "p50", "p99", "p99.9", "max"}}
	for _, l := range []struct {
		name string
		bench.Latency
	}{{"quiet", f.Quiet}, {"splits and moves", f.Busy}} {
		rows = append(rows, []string{l.name, millisText(l.P50), millisText(l.P99), millisText(l.P999), millisText(l.Max)})
	}
	gaps := [][]string{{"longest without an answer", "events", "longest took", "all keys", "one shard's keys"}}
	for _, kind := range []string{"quiet", splitEvent, moveEvent} {
		g := f.Gaps[kind]
		row := []string{kind, fmt.Sprint(g.Events), millisText(g.Took), millisText(g.All), millisText(g.Shard)}
		if kind == "quiet" {
			row[1], row[2] = "–", "–"
		}
		gaps = append(gaps, row)
	}
	r.Table = formatTable(rows) + formatTable(gaps)
	split, move := f.Gaps[splitEvent], f.Gaps[moveEvent]
	r.Summary = fmt.Sprintf("peak=%.0f rate=%.0f splits=%d moves=%d ops=%d failed=%d p99_quiet=%.1fms p99=%.1fms ratio=%.2f gap_quiet=%.0fms gap_split=%.0fms gap_move=%.0fms",
		f.Peak, f.Rate, split.Events, move.Events, f.Ops, f.Failed, f.Quiet.P99, f.Busy.P99, f.Ratio, f.Gaps["quiet"].All, split.All, move.All)
}

func count(v float64) string { return words.Count(uint64(v + 0.5)) }
