package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
)

// conditionsReport has the results of the part conditions.
type conditionsReport struct {
	Runs        []*conditionFigures    `json:"runs"`
	Unavailable []unavailableCondition `json:"unavailable"`
}

type unavailableCondition struct {
	Condition string `json:"condition"`
	Reason    string `json:"reason"`
}

// add adds a run, and compares it with the others of its condition.
func (r *conditionsReport) add(f conditionFigures) {
	f.WorseThan = map[string][]string{}
	for _, other := range r.Runs {
		if other.Condition == f.Condition {
			noteWorse(&f, other)
			noteWorse(other, &f)
		}
	}
	r.Runs = append(r.Runs, &f)
}

func noteWorse(f, other *conditionFigures) {
	for _, c := range conditionColumns {
		if c.isClearlyWorse(c.of(f), c.of(other)) {
			f.WorseThan[c.heading] = append(f.WorseThan[c.heading], other.System)
		}
	}
}

func (r *conditionsReport) table() table {
	rows := table{{"condition", "system"}}
	for _, c := range conditionColumns {
		rows[0] = append(rows[0], c.heading)
	}
	for _, f := range r.Runs {
		row := []string{f.Condition, f.System}
		for _, c := range conditionColumns {
			text := numberText(c.of(f))
			if !c.ofWrites && f.Failure == "" {
				text = words.Count(uint64(c.of(f)))
			}
			row = append(row, markedText(text, f.WorseThan[c.heading]))
		}
		rows = append(rows, row)
	}
	return rows
}

func (r *conditionsReport) unavailableTable() table {
	rows := table{{"condition that this machine cannot provide", "reason"}}
	for _, u := range r.Unavailable {
		rows = append(rows, []string{u.Condition, strings.ReplaceAll(u.Reason, "\n", "; ")})
	}
	return rows
}

// writeNotes explains the marks, and lists the regressions and the errors.
func (r *conditionsReport) writeNotes(w io.Writer) {
	if len(r.Runs) == 0 {
		return
	}
	fmt.Fprintln(w, marksLegend)
	for _, f := range r.Runs {
		if headings := f.regressions(); len(headings) > 0 {
			fmt.Fprintf(w, "REGRESSION: %s: %s\n", f.Condition, strings.Join(headings, "; "))
		}
		if f.Failure != "" {
			fmt.Fprintf(w, "ERRORS: %s, %s: %s\n", f.System, f.Condition, f.Failure)
		} else if f.Load.Violations() > 0 {
			fmt.Fprintf(w, "ERRORS: %s, %s: %v\n", f.System, f.Condition, f.Load.Err())
		}
	}
	fmt.Fprintln(w)
}

// regressions returns the columns in which a run of the current build is clearly worse than another binary's.
func (f *conditionFigures) regressions() (headings []string) {
	for _, c := range conditionColumns {
		if f.System == kiloraftName && slices.ContainsFunc(f.WorseThan[c.heading], isOtherBinary) {
			headings = append(headings, c.heading)
		}
	}
	return headings
}

// errors counts the runs that have failed, and broken promises. Failed requests are a result.
func (r *conditionsReport) errors() (n uint64) {
	for _, f := range r.Runs {
		if f.Failure != "" {
			n++
		} else {
			n += f.Load.Violations()
		}
	}
	return n
}
