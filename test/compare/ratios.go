package main

import (
	"fmt"
	"maps"
	"slices"
)

// ratioHeading begins a table that compares the first store with each of the others.
func ratioHeading(title string, stores []string) []string {
	row := []string{title, stores[0]}
	for _, store := range stores[1:] {
		row = append(row, store, stores[0]+" to it")
	}
	return row
}

func ratioRow(text string, stores []string, values func(store string) byRound) []string {
	own := values(stores[0])
	row := []string{text, countText(median(own.sorted()))}
	for _, store := range stores[1:] {
		other := values(store)
		row = append(row, countText(median(other.sorted())), own.dividedBy(other).rangeText())
	}
	return row
}

// ratios returns a table that compares Kiloraft with each other store that has a figure.
func (list namedFigures) ratios(title string) table {
	others := map[string][]float64{}
	for _, f := range list {
		maps.Copy(others, f.Values)
	}
	delete(others, kiloraftName)
	stores := append([]string{kiloraftName}, slices.Sorted(maps.Keys(others))...)
	rows := table{ratioHeading(title, stores)}
	for _, f := range list {
		rows = append(rows, ratioRow(f.Name, stores, f.rounds))
	}
	return rows
}

// rounds returns a store's values. If some store has missed a round they cannot be paired, and it returns their median.
func (f namedFigure) rounds(store string) byRound {
	own := f.Values[store]
	for _, other := range f.Values {
		if len(own) > 0 && len(other) != len(own) {
			return byRound{0: median(own)}
		}
	}
	return maps.Collect(slices.All(own))
}

// byRound has a figure of each round in which it was measured.
type byRound map[int]float64

func (b byRound) sorted() []float64 { return slices.Sorted(maps.Values(b)) }

// dividedBy returns the ratio within each round, on which a slow change of the machine has little effect.
func (b byRound) dividedBy(divisors byRound) byRound {
	ratios := byRound{}
	for round, value := range b {
		if divisors[round] != 0 {
			ratios[round] = value / divisors[round]
		}
	}
	return ratios
}

// rangeText returns the median, with the range if there are several rounds.
func (b byRound) rangeText() string {
	values := b.sorted()
	if len(values) < 2 {
		return fineRatioText(median(values))
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(values), values[0], values[len(values)-1])
}
