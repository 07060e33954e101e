package chart

import (
	"fmt"
	"math"
)

// Plot has lines over a linear x axis from zero, and a y axis that is logarithmic unless YStep is set.
type Plot struct {
	Title, XTitle string
	Ticks         []Tick // of the x axis, ascending; the last one ends it
	Lines         []Line
	Notes         []string             // lines at the bottom
	Format        func(float64) string // of a y value
	YStep         float64              // between the grid lines of a linear y axis from zero
}

// Tick is a label of the x axis.
type Tick struct {
	X             float64
	Label, Detail string
}

// Line is a line of a Plot.
type Line struct {
	Name   string
	Points []Point
}

// Point is a median with its spread. On a logarithmic axis, all values are above zero.
type Point struct{ X, Y, Lowest, Highest float64 }

const plotLeft, plotRight, plotHeight = 64, width - 56, 240

// axes map values to the picture.
type axes struct {
	xMax             float64
	yStep            float64
	gridMin, gridMax float64 // the numbers of the outer grid lines
	top              float64
}

func (a axes) x(value float64) float64 { return plotLeft + value/a.xMax*(plotRight-plotLeft) }

func (a axes) y(value float64) float64 {
	return a.top + (a.gridMax-a.grid(value))/(a.gridMax-a.gridMin)*plotHeight
}

// grid returns the position of a y value in grid lines.
func (a axes) grid(value float64) float64 {
	if a.yStep > 0 {
		return value / a.yStep
	}
	return math.Log10(value)
}

// Draw returns the picture.
func (p Plot) Draw() []byte {
	var legend []Series
	a := axes{xMax: p.Ticks[len(p.Ticks)-1].X, yStep: p.YStep, gridMax: 1}
	for _, line := range p.Lines {
		legend = append(legend, Series{Name: line.Name})
		for _, point := range line.Points {
			a.gridMin = min(a.gridMin, math.Floor(a.grid(point.Lowest)))
			a.gridMax = max(a.gridMax, math.Ceil(a.grid(point.Highest)))
		}
	}
	d := begin(p.Title, legend)
	a.top = d.y
	p.drawAxes(d, a)
	for i := range p.Lines {
		p.drawLine(d, a, i)
	}
	d.notes(p.Notes)
	return d.finish()
}

func (p Plot) drawAxes(d *drawing, a axes) {
	for line := a.gridMin; line <= a.gridMax; line++ {
		value := math.Pow(10, line)
		if a.yStep > 0 {
			value = line * a.yStep
		}
		fmt.Fprintf(d, `<path d="M%d %.0fH%d" stroke="#ddd"/>`+"\n", plotLeft, a.y(value), plotRight)
		d.text(plotLeft-8, a.y(value)+4, `text-anchor="end"`, fmt.Sprint(value))
	}
	const centered = `text-anchor="middle" `
	d.y += plotHeight + lineHeight
	for _, tick := range p.Ticks {
		d.text(a.x(tick.X), d.y, centered, tick.Label)
		d.text(a.x(tick.X), d.y+barHeight, centered+smallPrint, tick.Detail)
	}
	d.y += barHeight + lineHeight
	d.text(width/2, d.y, centered, p.XTitle)
}

// drawLine shifts every other line and its labels to the left, so that equal points do not hide each other.
func (p Plot) drawLine(d *drawing, a axes, i int) {
	color, shift, anchor, labelDrop := colors[i%len(colors)], 2.0, "start", 14.0
	if i%2 == 0 {
		shift, anchor, labelDrop = -2, "end", -6
	}
	corners := ""
	for _, point := range p.Lines[i].Points {
		x, y := a.x(point.X)+shift, a.y(point.Y)
		corners += fmt.Sprintf("%.0f,%.0f ", x, y)
		fmt.Fprintf(d, `<path d="M%.0f %.0fV%.0f" stroke="%s"/>`+"\n", x, a.y(point.Lowest), a.y(point.Highest), color)
		fmt.Fprintf(d, `<circle cx="%.0f" cy="%.0f" r="3" fill="%s"/>`+"\n", x, y, color)
		d.text(x+2*shift, y+labelDrop, fmt.Sprintf(`text-anchor=%q fill=%q`, anchor, color), p.Format(point.Y))
	}
	fmt.Fprintf(d, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", corners, color)
}
