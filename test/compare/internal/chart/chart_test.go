package chart

import (
	"encoding/xml"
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
