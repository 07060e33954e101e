package load

import (
	"slices"
	"testing"
)

func TestFillRates(t *testing.T) {
	var f fillRates
	for _, sample := range [][2]float64{{1, 0}, {2, 2}, {3, 2.5}, {5, 3.5}, {6, 4}} {
		f.sample(sample[0], sample[1])
	}
	if got, want := f.perSecond(300), []float64{200, 600, 150, 150}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
