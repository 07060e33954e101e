package main

import (
	"cmp"
	"fmt"
	"math"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/internal/chart"
)

func (f overloadFigures) store() string {
	if f.Quota == 0 {
		return f.System
	}
	return fmt.Sprintf("%s, %g cores", f.System, float64(f.Quota)/100)
}

func (f overloadFigures) percentOfPeak() float64 { return 100 * f.GoodPerSec / f.PeakPerSec }

func percentText(percent float64) string { return fmt.Sprintf("%.0f%%", percent) }

func (r *report) overloadTable() table {
	rows := table{{"overload", "load", "offered/s", "successful/s", "of the peak", "p99, ms", "memory, MiB",
		"recovery, s", "lost sessions / elections / watches"}}
	for _, f := range r.Overload {
		offered, recovery := "peak", fmt.Sprintf("%.1f", f.RecoverySeconds)
		if f.Factor > 0 {
			offered = ratioText(f.OfferedPerSec/f.PeakPerSec) + "×"
		}
		if f.RecoverySeconds < 0 {
			recovery = fmt.Sprint("over ", recoveryTimeout.Seconds())
		}
		rows = append(rows, []string{f.store(), offered, numberText(f.OfferedPerSec), numberText(f.GoodPerSec),
			percentText(f.percentOfPeak()), numberText(cmp.Or(f.P99Millis, notMeasured)),
			numberText(float64(f.MemoryPeak) / (1 << 20)), recovery,
			fmt.Sprintf("%d / %d / %d", f.Lost.Sessions, f.Lost.Elections, f.Lost.Watches)})
	}
	return rows
}

// overloadChart has a line for each store and quota. Their peaks differ too much for absolute axes.
func (r *report) overloadChart() []byte {
	if len(r.Overload) == 0 {
		return nil
	}
	requests := fmt.Sprintf("Transactions of %d puts", rangeBatchKeys)
	if r.Overload[0].Lists {
		requests = fmt.Sprintf("Lists of %d keys", floodListKeys)
	}
	plot := chart.Plot{
		Title:  "Successful requests, in percent of each system's own peak (higher is better)",
		XTitle: "Offered load, as a multiple of the peak", Format: percentText, YStep: 25,
		Notes: []string{fmt.Sprintf("%s, with a %g s deadline and one retry. Connections: %s. Quotas are per node.",
			requests, floodDeadline.Seconds(), words.Count(r.Overload[0].Connections))},
	}
	xMax := 1.0
	for _, f := range r.Overload {
		if f.Factor == 0 {
			name := fmt.Sprintf("%s (peak %s/s)", f.store(), numberText(f.PeakPerSec))
			plot.Lines = append(plot.Lines, chart.Line{Name: name})
			continue
		}
		line, x, y := &plot.Lines[len(plot.Lines)-1], f.OfferedPerSec/f.PeakPerSec, f.percentOfPeak()
		line.Points = append(line.Points, chart.Point{X: x, Y: y, Lowest: y, Highest: y})
		xMax = max(xMax, math.Round(x), float64(f.Factor))
	}
	for x, step := 0.0, math.Ceil(xMax/10); x < xMax+step; x += step {
		plot.Ticks = append(plot.Ticks, chart.Tick{X: x, Label: fmt.Sprint(x)})
	}
	return plot.Draw()
}
