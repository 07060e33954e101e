package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// transactionsReport has the results of the part transactions.
type transactionsReport struct {
	Seconds float64               `json:"seconds"` // of each round of a figure
	Figures []*transactionsFigure `json:"figures"`
}

// transactionsLoad is what all stores get in turn.
type transactionsLoad struct {
	topology
	Shape   string `json:"load"`
	Clients int    `json:"clients"`
}

func (l transactionsLoad) String() string {
	return fmt.Sprintf("%v, %s, %d clients", l.topology, l.Shape, l.Clients)
}

// transactionsFigure says what one store does under one load.
type transactionsFigure struct {
	transactionsLoad
	System string              `json:"system"`
	Shards int                 `json:"shards"`
	Rounds []transactionsRound `json:"rounds"`
}

type transactionsRound struct {
	load.Result
	Entries float64 `json:"log_entries"` // of all operations; an entry counts once, however many replicas have it
}

func storeText(system string, shards int) string {
	if shards == 1 {
		return system
	}
	return fmt.Sprintf("%s with %d shards", system, shards)
}

func (r *transactionsReport) add(l transactionsLoad, system string, shards int, round transactionsRound) {
	f := r.find(l, system, shards)
	if f == nil {
		f = &transactionsFigure{transactionsLoad: l, System: system, Shards: shards}
		r.Figures = append(r.Figures, f)
	}
	f.Rounds = append(f.Rounds, round)
}

// find returns nil if there is no such figure. etcd's figure serves for any number of shards.
func (r *transactionsReport) find(l transactionsLoad, system string, shards int) *transactionsFigure {
	for _, f := range r.Figures {
		if f.transactionsLoad == l && f.System == system && (f.Shards == shards || system == etcdSystem) {
			return f
		}
	}
	return nil
}

// transactionsColumn is a figure that is compared between the stores.
type transactionsColumn struct {
	heading        string
	value          func(*transactionsRound) float64
	factor, margin float64 // see isClearlyHigher
	lowerIsWorse   bool
}

var (
	rateColumn = transactionsColumn{heading: "per second", factor: 1.15, margin: 1, lowerIsWorse: true,
		value: func(r *transactionsRound) float64 { return r.OpsPerSec }}
	costColumns = []transactionsColumn{
		{heading: "server CPU, µs", factor: 1.25, margin: 50,
			value: func(r *transactionsRound) float64 { return r.ifAnySucceeded(r.ServerMicros) }},
		{heading: "log entries", factor: 1.5, margin: 0.5,
			value: func(r *transactionsRound) float64 { return r.ifAnySucceeded(r.Entries / float64(r.Ops)) }},
	}
)

func (r *transactionsRound) ifAnySucceeded(value float64) float64 {
	if r.Ops == 0 {
		return notMeasured
	}
	return value
}

// of returns the column's values in the rounds that have one. The figure may be nil.
func (c transactionsColumn) of(f *transactionsFigure) byRound {
	values := byRound{}
	for i := 0; f != nil && i < len(f.Rounds); i++ {
		if value := c.value(&f.Rounds[i]); !math.IsNaN(value) {
			values[i] = value
		}
	}
	return values
}

// isClearlyWorse reports whether a figure is clearly worse than another in most rounds. Comparing within each round
// hides a slow change of the machine.
func (c transactionsColumn) isClearlyWorse(f, other *transactionsFigure) bool {
	higher, lower := c.of(f), c.of(other)
	if c.lowerIsWorse {
		higher, lower = lower, higher
	}
	rounds, worse := 0, 0
	for round, high := range higher {
		if low, ok := lower[round]; ok {
			rounds++
			if isClearlyHigher(high, low, c.factor, c.margin) {
				worse++
			}
		}
	}
	return 2*worse > rounds
}

// transactionsRow has the figures that are compared with one another.
type transactionsRow struct {
	transactionsLoad
	shards  int
	figures []*transactionsFigure // in the order of systems; nil: not measured
}

// systems returns the names of the stores, in the order in which they were first measured.
func (r *transactionsReport) systems() (names []string) {
	for _, f := range r.Figures {
		if !slices.Contains(names, f.System) {
			names = append(names, f.System)
		}
	}
	return names
}

func (r *transactionsReport) rows() (rows []transactionsRow) {
	systems := r.systems()
	for _, f := range r.Figures {
		isOwn := func(row transactionsRow) bool {
			return row.transactionsLoad == f.transactionsLoad && row.shards == f.Shards
		}
		if (f.System == etcdSystem && len(systems) > 1) || slices.ContainsFunc(rows, isOwn) {
			continue
		}
		row := transactionsRow{transactionsLoad: f.transactionsLoad, shards: f.Shards}
		for _, system := range systems {
			row.figures = append(row.figures, r.find(f.transactionsLoad, system, f.Shards))
		}
		rows = append(rows, row)
	}
	return rows
}

// worseThan returns the systems of the row than which a figure is clearly worse.
func (row transactionsRow) worseThan(c transactionsColumn, f *transactionsFigure) (systems []string) {
	for _, other := range row.figures {
		if c.isClearlyWorse(f, other) {
			systems = append(systems, other.System)
		}
	}
	return systems
}

// tables returns a table for each topology.
func (r *transactionsReport) tables() (all []table) {
	var last topology
	for _, row := range r.rows() {
		if row.topology != last {
			all, last = append(all, table{r.heading(row.topology)}), row.topology
		}
		all[len(all)-1] = append(all[len(all)-1], r.cells(row))
	}
	return all
}

func (r *transactionsReport) heading(t topology) []string {
	heading := []string{t.String(), "clients", "shards"}
	for _, system := range r.systems() {
		heading = append(heading, system+", /s")
		if system != etcdSystem {
			heading = append(heading, "to etcd")
		}
	}
	for _, c := range costColumns {
		heading = append(heading, c.heading)
	}
	return append(heading, "errors")
}

func (r *transactionsReport) cells(row transactionsRow) []string {
	text := func(c transactionsColumn, f *transactionsFigure) string {
		return markedText(numberText(median(c.of(f).sorted())), row.worseThan(c, f))
	}
	ofAll := func(text func(*transactionsFigure) string) string {
		var texts []string
		for _, f := range row.figures {
			texts = append(texts, text(f))
		}
		return strings.Join(texts, " / ")
	}
	cells := []string{row.Shape, strconv.Itoa(row.Clients), strconv.Itoa(row.shards)}
	etcdRates := rateColumn.of(r.find(row.transactionsLoad, etcdSystem, 1))
	for i, system := range r.systems() {
		f := row.figures[i]
		cells = append(cells, text(rateColumn, f))
		if system != etcdSystem {
			cells = append(cells, rateColumn.of(f).dividedBy(etcdRates).rangeText())
		}
	}
	for _, c := range costColumns {
		cells = append(cells, ofAll(func(f *transactionsFigure) string { return text(c, f) }))
	}
	return append(cells, ofAll(func(f *transactionsFigure) string {
		failed, wrong, _ := f.failures()
		return words.Count(failed + wrong)
	}))
}

// failures adds up the rounds. The figure may be nil.
func (f *transactionsFigure) failures() (failed, wrong uint64, first []string) {
	for i := 0; f != nil && i < len(f.Rounds); i++ {
		round := &f.Rounds[i]
		failed, wrong = failed+round.Errors, wrong+round.WrongResults
		first = append(first, round.FirstErrors...)
	}
	return failed, wrong, slices.Compact(first)
}

// regressions returns the columns in which the current build is clearly worse than another binary.
func (row transactionsRow) regressions() (headings []string) {
	for _, f := range row.figures {
		if f == nil || f.System != kiloraftName {
			continue
		}
		for _, c := range append([]transactionsColumn{rateColumn}, costColumns...) {
			if slices.ContainsFunc(row.worseThan(c, f), isOtherBinary) {
				headings = append(headings, c.heading)
			}
		}
	}
	return headings
}

// writeNotes explains the tables, and lists the regressions and the errors.
func (r *transactionsReport) writeNotes(w io.Writer) {
	if len(r.Figures) == 0 {
		return
	}
	fmt.Fprintf(w, "Transactions: medians of rounds of %g s. CPU and entries are per operation, of %s.\n",
		r.Seconds, strings.Join(r.systems(), " / "))
	fmt.Fprintln(w, marksLegend)
	for _, row := range r.rows() {
		if headings := row.regressions(); len(headings) > 0 {
			fmt.Fprintf(w, "REGRESSION: %v, %s: %s\n", row.transactionsLoad, storeText(kiloraftName, row.shards),
				strings.Join(headings, "; "))
		}
	}
	for _, f := range r.Figures {
		if failed, wrong, first := f.failures(); failed+wrong > 0 {
			fmt.Fprintf(w, "ERRORS: %v, %s: %d failed, %d wrong: %s\n", f.transactionsLoad,
				storeText(f.System, f.Shards), failed, wrong, strings.Join(first, "; "))
		}
	}
	fmt.Fprintln(w)
}

// errors counts all wrong results, and the operations that have failed in a Kiloraft. Those of etcd are a result: a
// member that lags rejects the reads of an STM transaction with "future revision".
func (r *transactionsReport) errors() (n uint64) {
	for _, f := range r.Figures {
		failed, wrong, _ := f.failures()
		n += wrong
		if f.System != etcdSystem {
			n += failed
		}
	}
	return n
}
