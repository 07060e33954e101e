package chart

import (
	"encoding/xml"
	"fmt"
	"math"
	"slices"
	"testing"
)

type picture struct {
	Texts []string `xml:"text"`
	Boxes []struct {
		Width string `xml:"width,attr"`
	} `xml:"rect"`
}

func read(t *testing.T, svg []byte) (p picture) {
	t.Helper()
	if err := xml.Unmarshal(svg, &p); err != nil {
		t.Fatalf("%v\n%s", err, svg)
	}
	return p
}

func TestBarsAreToScale(t *testing.T) {
	p := read(t, Bars("a < b", []string{"one", "two", "none"}, []Series{{"x & y", []float64{1, 2, math.NaN()}}}))
	bars := p.Boxes[2:] // after the background and the legend
	if len(bars) != 2 || bars[0].Width != "237.0" || bars[1].Width != "474.0" {
		t.Errorf("bars: %v", bars)
	}
	if !slices.Contains(p.Texts, "a < b") || !slices.Contains(p.Texts, "x & y") {
		t.Errorf("texts: %q", p.Texts)
	}
}

func TestEachCellHasItsOwnScale(t *testing.T) {
	g := Grid{Series: []string{"a", "b"}, Columns: []string{"x", "y"}, Format: func(v float64) string { return fmt.Sprint(v) },
		Rows: []Row{{Cells: [][]float64{{1, 2}, {math.NaN(), 1000}}}}}
	bars := read(t, g.Draw()).Boxes[3:] // after the background and the legend
	if got := fmt.Sprint(bars); got != "[{117.0} {234.0} {234.0}]" {
		t.Errorf("bars: %s", got)
	}
}
