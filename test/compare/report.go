package main

import (
	"bufio"
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// report is everything that was measured.
type report struct {
	Machine  machine           `json:"machine"`
	Etcd     string            `json:"etcd"` // version
	Systems  []string          `json:"systems"`
	Binaries []string          `json:"binaries"` // the names of -binary and -last-release
	Seconds  float64           `json:"seconds"`  // of each figure
	Figures  []*figure         `json:"figures"`
	Watch    namedFigures      `json:"watch"`
	Backup   namedFigures      `json:"backup"` // of the parts backup and restore
	Overload []overloadFigures `json:"overload"`
	Idle     []idleFigures     `json:"idle"`

	Calls          namedFigures     `json:"calls"`
	Kubernetes     namedFigures     `json:"kubernetes"`
	Large          namedFigures     `json:"large"`
	Survive        namedFigures     `json:"survive"`
	Delete         namedFigures     `json:"delete"`
	LongTxn        namedFigures     `json:"long_txn"`
	Expiry         namedFigures     `json:"expiry"`
	Merge          namedFigures     `json:"merge"`
	List           namedFigures     `json:"list"`
	Distance       []distanceFigure `json:"distance"`
	CutOff         namedFigures     `json:"cut_off"` // of the part distance
	SlowDisk       namedFigures     `json:"slow_disk"`
	Everyday       namedFigures     `json:"everyday"`
	Sustained      []sustainedRun   `json:"sustained"`
	Standby        namedFigures     `json:"standby"` // by the source
	Groups         []groupsRun      `json:"groups"`
	Operations     []operationsRow  `json:"operations"`
	Growth         []growthResult   `json:"growth"`
	Faults         []faultFigures   `json:"faults"`
	Conditions     conditionsReport `json:"conditions"`
	KubernetesRuns []kubernetesRun  `json:"kubernetes_runs"` // of the parts kubernetes and survive

	Transactions transactionsReport `json:"transactions"`
}

// machine is the machine, and the version of Kiloraft.
type machine struct {
	bench.Environment
	Processor   string  `json:"processor"`
	FsyncMillis float64 `json:"fsync_ms"` // median, of 4 KiB that were appended to a file
}

// figure has the results of one operation, number of clients and system.
type figure struct {
	Workload bench.Workload `json:"workload"`
	Clients  int            `json:"clients"`
	System   string         `json:"system"`
	Rounds   []*load.Result `json:"rounds"`
}

func newReport(c *config) (*report, error) {
	r := &report{Seconds: c.duration.Seconds(), Figures: []*figure{}, Watch: namedFigures{}, Overload: []overloadFigures{}, Idle: []idleFigures{},
		Kubernetes: namedFigures{}, Large: namedFigures{}, Survive: namedFigures{}, Delete: namedFigures{}, Merge: namedFigures{}, KubernetesRuns: []kubernetesRun{}}
	for _, s := range c.systems() {
		r.Systems = append(r.Systems, s.name)
	}
	for _, b := range c.otherBinaries() {
		r.Binaries = append(r.Binaries, b.name)
	}
	info, err := buildinfo.ReadFile(c.etcd)
	if err != nil {
		return nil, fmt.Errorf("-etcd: %w", err)
	}
	for _, module := range info.Deps {
		if module.Path == "go.etcd.io/etcd/server/v3" {
			r.Etcd = module.Version
		}
	}
	version, err := exec.Command(c.kiloraft, "version").Output()
	if err != nil {
		return nil, fmt.Errorf("-kiloraft: %w", err)
	}
	r.Machine.Environment = bench.CurrentEnvironment(strings.TrimSpace(string(version)))
	r.Machine.Processor = processorName()
	r.Machine.FsyncMillis, err = measureFsync()
	return r, err
}

// processorName returns "" if the operating system does not say it as Linux does.
func processorName() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// measureFsync returns how long a small write to the disk of temporary folders takes. The figures for
// writes depend on it more than on anything else.
func measureFsync() (millis float64, err error) {
	f, err := os.CreateTemp("", "kiloraft-compare-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	var times []float64
	for range 101 {
		began := time.Now()
		if _, err := f.Write(make([]byte, 4<<10)); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began).Seconds()*1e3)
	}
	return median(times), nil
}

func (r *report) add(workload bench.Workload, clients int, system string, result *load.Result) {
	f := r.find(workload, clients, system)
	if f == nil {
		f = &figure{Workload: workload, Clients: clients, System: system}
		r.Figures = append(r.Figures, f)
	}
	f.Rounds = append(f.Rounds, result)
}

// find returns nil if there is no such figure.
func (r *report) find(workload bench.Workload, clients int, system string) *figure {
	i := slices.IndexFunc(r.Figures, func(f *figure) bool {
		return f.Workload == workload && f.Clients == clients && f.System == system
	})
	if i < 0 {
		return nil
	}
	return r.Figures[i]
}

// errors returns the number of operations that failed, and of broken promises.
func (r *report) errors() (n uint64) {
	for _, run := range r.Sustained {
		if run.Result != nil {
			n += run.Result.Violations()
		}
	}
	for _, run := range r.KubernetesRuns {
		n += run.Report.Violations()
	}
	for _, f := range r.Figures {
		for _, result := range f.Rounds {
			n += result.Errors
		}
	}
	return n + r.Conditions.errors() + r.Transactions.errors()
}

func (r *report) write(w io.Writer, asJSON bool) error {
	if asJSON {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(r)
	}
	b := bufio.NewWriter(w)
	for _, rows := range r.tables() {
		writeTable(b, rows)
	}
	r.writeSustainedNotes(b)
	r.Conditions.writeNotes(b)
	r.Transactions.writeNotes(b)
	m := r.Machine
	fmt.Fprintf(b, "etcd %s, %s; %d cores (%s), %s %s; an fsync of 4 KiB takes %.2f ms; %g s for each figure\n", r.Etcd, m.Kiloraft,
		m.Cores, cmp.Or(m.Processor, "unknown"), m.OS, m.Kernel, m.FsyncMillis, r.Seconds)
	for _, f := range r.Figures {
		for i, result := range f.Rounds {
			if result.Errors > 0 {
				fmt.Fprintf(b, "ERRORS: %s, %s, %d clients, round %d: %s operations failed; the first: %s\n", f.System, f.Workload, f.Clients, i+1,
					words.Count(result.Errors), strings.Join(result.FirstErrors, "; "))
			}
		}
	}
	for _, run := range r.KubernetesRuns {
		if run.Report.Violations() > 0 {
			fmt.Fprintf(b, "ERRORS: %s, Kubernetes: %v\n", run.System, run.Report.Err())
		}
	}
	return b.Flush()
}

// tables returns the tables that have more than their heading.
func (r *report) tables() (all []table) {
	for _, p := range parts {
		if p.tables != nil {
			all = append(all, p.tables(r)...)
		}
	}
	return slices.DeleteFunc(all, func(rows [][]string) bool { return len(rows) == 1 })
}

// loadTable returns the rows of the table with loads. The first one is the heading.
func (r *report) loadTable() [][]string {
	rows := [][]string{{"operation", "clients"}}
	columns := slices.Clone(r.Systems)
	for _, f := range r.Figures {
		if !slices.Contains(columns, f.System) { // a system through etcd's client, or of another binary
			columns = append(columns, f.System)
		}
	}
	for i, system := range columns {
		rows[0] = append(rows[0], system)
		if i > 0 {
			rows[0] = append(rows[0], "ratio")
		}
	}
	rows[0] = append(rows[0], "spread", "p99, ms", "server CPU, µs", "written, B")
	type rowKey struct {
		workload bench.Workload
		clients  int
	}
	var keys []rowKey
	for _, f := range r.Figures {
		if k := (rowKey{f.Workload, f.Clients}); f.Workload != load.Guarded && !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	for _, k := range keys {
		figures := make([]*figure, len(columns))
		for i, system := range columns {
			figures[i] = r.find(k.workload, k.clients, system)
		}
		rows = append(rows, append([]string{string(k.workload), words.Count(uint64(k.clients))}, loadCells(figures)...))
	}
	return rows
}

// loadCells returns the cells of a row. Figures are in the order of the systems; the first one is
// that with which the others are compared. A figure that was not measured is nil.
func loadCells(figures []*figure) (cells []string) {
	throughput := func(r *load.Result) float64 { return r.OpsPerSec }
	spread := 0.0
	for i, f := range figures {
		cells = append(cells, f.text(throughput))
		if i > 0 {
			cells = append(cells, ratioText(f.median(throughput)/figures[0].median(throughput)))
		}
		spread = math.Max(spread, f.spread(throughput))
	}
	cells = append(cells, fmt.Sprintf("±%.0f %%", 100*spread))
	for _, value := range []func(*load.Result) float64{
		func(r *load.Result) float64 { return r.P99Millis },
		func(r *load.Result) float64 { return r.ServerMicros },
		func(r *load.Result) float64 { return r.BytesWritten },
	} {
		var texts []string
		for _, f := range figures {
			texts = append(texts, f.text(value))
		}
		cells = append(cells, strings.Join(texts, " / "))
	}
	return cells
}

func (r *report) idleTable() [][]string {
	rows := [][]string{{"idle", "ready after", "CPU, % of a core", "memory, MiB", "live heap, MiB"}}
	for _, f := range r.Idle {
		if f.Failure != "" {
			rows = append(rows, []string{f.System, f.Failure, "–", "–", "–"})
			continue
		}
		rows = append(rows, []string{f.System, fmt.Sprintf("%.0f s", f.FormSeconds), numberText(f.CorePercent),
			numberText(float64(f.MemoryBytes) / (1 << 20)), numberText(cmp.Or(f.HeapBytes, math.NaN()) / (1 << 20))})
	}
	return rows
}

// median returns NaN for a figure that was not measured.
func (f *figure) median(value func(*load.Result) float64) float64 { return median(f.values(value)) }

// spread returns the largest distance of a round from the median, as a part of the median.
func (f *figure) spread(value func(*load.Result) float64) (most float64) {
	middle := f.median(value)
	for _, v := range f.values(value) {
		most = math.Max(most, math.Abs(v-middle)/middle)
	}
	return most
}

func (f *figure) text(value func(*load.Result) float64) string { return numberText(f.median(value)) }

func (f *figure) values(value func(*load.Result) float64) (list []float64) {
	if f == nil {
		return nil
	}
	for _, r := range f.Rounds {
		list = append(list, value(r))
	}
	return list
}

// median returns NaN if there are no values.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(values))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// numberText formats a number that is not negative with about three digits.
func numberText(v float64) string {
	switch {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return "–"
	case v >= 1000:
		unit := math.Pow(10, math.Floor(math.Log10(v))-2)
		return words.Count(uint64(math.Round(v/unit) * unit))
	case v >= 20 || v == 0:
		return fmt.Sprintf("%.0f", v)
	case v < 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.1f", v)
}

func ratioText(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	return fmt.Sprintf("%.1f", v)
}

// fineRatioText has two decimals, for ratios that are mostly below 1.
func fineRatioText(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	return fmt.Sprintf("%.2f", v)
}

// writeTable writes rows as a table in Markdown, with columns that are even as plain text, too. The
// first row is the heading.
func writeTable(w io.Writer, rows [][]string) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	line := func(row []string) {
		for i, cell := range row {
			padding := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if i == 0 {
				fmt.Fprintf(w, "| %s%s ", cell, padding)
			} else {
				fmt.Fprintf(w, "| %s%s ", padding, cell)
			}
		}
		fmt.Fprintln(w, "|")
	}
	line(rows[0])
	for i, width := range widths {
		if i == 0 {
			fmt.Fprintf(w, "|%s", strings.Repeat("-", width+2))
		} else {
			fmt.Fprintf(w, "|%s:", strings.Repeat("-", width+1))
		}
	}
	fmt.Fprintln(w, "|")
	for _, row := range rows[1:] {
		line(row)
	}
	fmt.Fprintln(w)
}
