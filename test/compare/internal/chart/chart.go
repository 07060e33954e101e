package chart

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

const (
	width, margin       = 720, 16
	lineHeight          = 20
	barHeight, barsLeft = 13, 190
	labelWidth          = 56 // beside the longest bar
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

// greatest returns the value of the longest bar. It is above zero.
func greatest(values []float64) float64 {
	most := math.SmallestNonzeroFloat64
	for _, v := range values {
		if v > most { // max would return a NaN
			most = v
		}
	}
	return most
}

// Bars draws a group of bars for each label. Each series has a value for each label.
func Bars(title string, labels []string, series []Series) []byte {
	d := begin(title, series)
	most := 0.0
	for _, s := range series {
		most = max(most, greatest(s.Values))
	}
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

func (d *drawing) notes(lines []string) {
	d.rule()
	for _, line := range lines {
		d.y += barHeight + 2
		d.text(margin, d.y-4, smallPrint, line)
	}
}

const smallPrint = `font-size="11" fill="#555"`

func (d *drawing) rule() {
	fmt.Fprintf(d, `<path d="M%d %.0fH%d" stroke="#ddd"/>`+"\n", margin, d.y+lineHeight/2, width-margin)
	d.y += lineHeight
}
