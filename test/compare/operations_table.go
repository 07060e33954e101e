package main

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
)

// failuresPrintedMax bounds the failed requests that are printed for one row.
const failuresPrintedMax = 100

// operationsRow has the figures of the requests that ended in one phase.
type operationsRow struct {
	Phase             string        `json:"phase"`
	Seconds           float64       `json:"seconds"` // of the operation itself
	Requests          uint64        `json:"requests"`
	Failed            uint64        `json:"failed"`
	Writes            bench.Latency `json:"writes"`
	SlowestReadMillis float64       `json:"slowest_count_or_page_ms"`
	Snapshots         uint64        `json:"snapshots"`
	IdlePercent       float64       `json:"idle_cpu_percent"`
}

// operationsTally is the kubernetes.Observer of the part operations.
type operationsTally struct {
	open      atomic.Pointer[phaseRequests]
	rows      []operationsRow
	delivered map[int]uint64 // snapshots, by the process that has installed them
}

type phaseRequests struct {
	answered, failed atomic.Uint64
	writes, reads    bench.Histogram
}

func (t *operationsTally) Answered(kind kubernetes.Request, latency time.Duration) {
	p := t.open.Load()
	p.answered.Add(1)
	switch kind {
	case kubernetes.Write:
		p.writes.Record(latency)
	case kubernetes.Count, kubernetes.Page:
		p.reads.Record(latency)
	}
}

func (t *operationsTally) Failed(err error) {
	if failed := t.open.Load().failed.Add(1); failed <= failuresPrintedMax {
		logf("FAILED at %s: %v", time.Now().Format(time.TimeOnly), err)
	}
}

// countSnapshots reads the counters of the nodes that run, and returns the total of all processes so far. It counts at
// the receivers, because a sender that is decommissioned ends before it can be asked.
func (t *operationsTally) countSnapshots(c *cluster) (total uint64) {
	for _, n := range c.Nodes {
		if count, err := n.Metric("kiloraft_snapshots_installed_total"); err == nil {
			t.delivered[n.Process().ID()] = uint64(count)
		}
	}
	for _, count := range t.delivered {
		total += count
	}
	return total
}

// closeRow completes a row with the requests that have ended since the last one.
func (t *operationsTally) closeRow(row operationsRow) {
	p := t.open.Swap(new(phaseRequests))
	row.Requests, row.Failed = p.answered.Load()+p.failed.Load(), p.failed.Load()
	_, row.Writes = p.writes.Summary()
	_, reads := p.reads.Summary()
	row.SlowestReadMillis = reads.Max
	t.rows = append(t.rows, row)
	logf("%s", strings.Join(row.cells(), " | "))
}

// machineTime returns the seconds of all CPUs so far, or zeros if the system does not tell them.
func machineTime() (idle, total float64) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0
	}
	stat, _ := proc.Stat() // zero after an error
	c := stat.CPUTotal
	return c.Idle + c.Iowait, c.Idle + c.Iowait + c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal
}

func (row *operationsRow) cells() []string {
	return []string{row.Phase, numberText(row.Seconds), words.Count(row.Requests), words.Count(row.Failed),
		numberText(row.Writes.P50), numberText(row.Writes.P99), numberText(row.SlowestReadMillis),
		words.Count(row.Snapshots), numberText(row.IdlePercent)}
}

func (r *report) operationsTable() table {
	rows := table{{"operations", "took, s", "requests", "failed", "write p50, ms", "write p99, ms",
		"slowest count or page, ms", "snapshots sent", "idle CPU, %"}}
	for _, row := range r.Operations {
		rows = append(rows, row.cells())
	}
	return rows
}
