package chart

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

const (
	width, margin        = 720, 16
	lineHeight           = 20
	barHeight, barsLeft  = 13, 190
	plotLeft, plotHeight = 64, 240
	labelWidth           = 56 // beside the longest bar
)

// colors can be told apart with the common kinds of color blindness.
var colors = []string{"#d55e00", "#0072b2", "#e69f00", "#56b4e9", "#009e73", "#cc79a7"}

// Series is some values of one color. A value that is NaN is left out.
type Series struct {
	Name   string
	Values []float64
}

// drawing is the elements of a picture from the top down.
type drawing struct {
	bytes.Buffer
	y float64 // of the first free line
}

// begin draws the title and the legend.
func begin(title string, series []Series) *drawing {
	d := &drawing{y: margin + lineHeight/2}
	d.text(margin, d.y, `font-weight="bold"`, title)
	const columns = 3
	for i, s := range series {
		if i%columns == 0 {
			d.y += lineHeight
		}
		x := float64(margin + i%columns*(width-2*margin)/columns)
		d.box(x, d.y-barHeight+2, barHeight, i)
		d.text(x+lineHeight, d.y, "", s.Name)
	}
	d.y += lineHeight
	return d
}

func (d *drawing) text(x, y float64, attributes, text string) {
	fmt.Fprintf(d, `<text x="%.0f" y="%.0f" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}

func (d *drawing) box(x, y, length float64, series int) {
	fmt.Fprintf(d, `<rect x="%.0f" y="%.0f" width="%.1f" height="%d" fill="%s"/>`+"\n", x, y, length, barHeight-1,
		colors[series%len(colors)])
}

func (d *drawing) finish() []byte {
	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%.0f" font-family="sans-serif" `+
		`font-size="12">`+"\n"+`<rect width="100%%" height="100%%" fill="white"/>`+"\n%s</svg>\n",
		width, d.y+margin, d.Bytes())
}

// extremes returns the least value above zero, and the greatest.
func extremes(series []Series) (least, most float64) {
	least = math.Inf(1)
	for _, s := range series {
		for _, v := range s.Values {
			if v > 0 {
				least, most = min(least, v), max(most, v)
			}
		}
	}
	if most == 0 {
		return 1, 1
	}
	return least, most
}

// Bars draws a group of bars for each label. Each series has a value for each label.
func Bars(title string, labels []string, series []Series) []byte {
	d := begin(title, series)
	_, most := extremes(series)
	for row, label := range labels {
		d.text(barsLeft-8, d.y+float64(len(series)*barHeight)/2+3, `text-anchor="end"`, label)
		for i, s := range series {
			if v := s.Values[row]; !math.IsNaN(v) {
				length := v / most * (width - barsLeft - labelWidth)
				d.box(barsLeft, d.y, length, i)
				d.text(barsLeft+length+4, d.y+barHeight-3, `font-size="11"`, fmt.Sprintf("%.1f", v))
			}
			d.y += barHeight
		}
		d.y += barHeight
	}
	return d.finish()
}

// Lines draws values over steps from 1, on a logarithmic scale.
func Lines(title, stepName string, series []Series) []byte {
	d := begin(title, series)
	least, most := extremes(series)
	low := math.Floor(math.Log10(least))
	high := max(math.Ceil(math.Log10(most)), low+1)
	steps := 2
	for _, s := range series {
		steps = max(steps, len(s.Values))
	}
	x := func(step int) float64 { return plotLeft + float64(step*(width-plotLeft-2*margin))/float64(steps-1) }
	y := func(power float64) float64 { return d.y + (high-power)/(high-low)*plotHeight }
	for power := low; power <= high; power++ {
		fmt.Fprintf(d, `<path d="M%d %.0fH%.0f" stroke="#ddd"/>`+"\n", plotLeft, y(power), x(steps-1))
		d.text(plotLeft-8, y(power)+4, `text-anchor="end"`, fmt.Sprint(math.Pow(10, power)))
	}
	for step := range steps {
		d.text(x(step), y(low)+lineHeight, `text-anchor="middle"`, fmt.Sprint(step+1))
	}
	for i, s := range series {
		fmt.Fprintf(d, `<polyline fill="none" stroke-width="2" stroke="%s" points="`, colors[i%len(colors)])
		for step, v := range s.Values {
			if v > 0 {
				fmt.Fprintf(d, "%.0f,%.0f ", x(step), y(math.Log10(v)))
			}
		}
		d.WriteString("\"/>\n")
	}
	d.y += plotHeight + 2*lineHeight
	d.text(width/2, d.y, `text-anchor="middle"`, stepName)
	return d.finish()
}
