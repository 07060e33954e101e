package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

// groupsRows are the figures of a run. One with a counter is the growth of that per put.
var groupsRows = []struct{ key, text, counter string }{
	{"rate", "puts/s", ""},
	{"cpu", "servers' CPU, µs", ""},
	{"p99", "p99, ms", ""},
	{"inserts", "memtable inserts", "kiloraft_memtable_inserts_total"},
	{"readies", "calls of Ready", "kiloraft_readies_total"},
	{"allocations", "allocations", "go_memstats_mallocs_total"},
	{"wal", "WAL, B", "kiloraft_wal_written_bytes_total"},
	{"flushed", "flushes, B", "kiloraft_flush_written_bytes_total"},
	{"compacted", "compactions, B", "kiloraft_compaction_written_bytes_total"},
	{"written", "these three, B", ""},
	{"disk", "all writes to the disk, B", ""},
	{"entries", "entries", "kiloraft_entries_total"},
	{"turns", "turns", "kiloraft_groups_in_rounds_total"},
	{"ticks", "turns with a tick", "kiloraft_ticks_total"},
	{"messages", "messages", "kiloraft_peer_messages_sent_total"},
	{"closures", "closures", "kiloraft_closures_total"},
	{"sleeps", "sleeps", "kiloraft_sleeps_total"},
	{"memory", "peak memory of a node, MiB", ""},
	{"watched_rate", "watch of all keys: puts/s", ""},
	{"lag_p50", "send to event, p50, ms", ""},
	{"lag_p99", "send to event, p99, ms", ""},
	{"pause", "pause after a death, ms", ""},
	{"restart", "restart until it serves, ms", ""},
	{"caught_up", "until it has caught up, ms", ""},
}

func (run groupsRun) notePuts(result *load.Result, peakBytes uint64) {
	f := run.Figures
	f["rate"], f["cpu"], f["p99"] = result.OpsPerSec, result.ServerMicros, result.P99Millis
	f["disk"], f["memory"] = result.BytesWritten, float64(peakBytes)/mebibyte
	for _, row := range groupsRows {
		if growth, ok := result.Counters[row.counter]; ok {
			f[row.key] = growth / float64(result.Ops)
		}
	}
	if wal, ok := f["wal"]; ok {
		f["written"] = wal + f["flushed"] + f["compacted"]
	}
}

// condition names the shards and the load.
func (run groupsRun) condition() string {
	shards, rate := "one shard", "full load"
	if run.Shards > 1 {
		shards = words.Count(run.Shards) + " shards"
	}
	if run.Rate > 0 {
		rate = words.Count(run.Rate) + " puts/s"
	}
	return shards + ", " + rate
}

func (run groupsRun) line() string {
	var cells []string
	for _, row := range groupsRows {
		if value, ok := run.Figures[row.key]; ok {
			cells = append(cells, row.key+"="+countText(value))
		}
	}
	return strings.Join(cells, " ")
}

// countText is numberText with a further decimal for small numbers.
func countText(v float64) string {
	if v < 10 {
		return fmt.Sprintf("%.2f", v)
	}
	return numberText(v)
}

// groupsTables returns a table for each rate and number of shards. etcd's runs are in all tables of their rate.
func (r *report) groupsTables() (tables []table) {
	var stores []string
	for _, run := range r.Groups {
		if !slices.Contains(stores, run.Store) {
			stores = append(stores, run.Store)
		}
	}
	for _, run := range r.Groups {
		if run.Round == 1 && run.Store == stores[0] {
			tables = append(tables, r.groupsTable(run, stores[1:]))
		}
	}
	return tables
}

// groupsTable compares the store of a run with others, under the condition of that run.
func (r *report) groupsTable(first groupsRun, others []string) table {
	rounds := func(store string, shards int, key string) byRound {
		values := byRound{}
		for _, run := range r.Groups {
			value, ok := run.Figures[key]
			if ok && run.Store == store && run.Rate == first.Rate && (run.Shards == shards || store == etcdSystem) {
				values[run.Round] = value
			}
		}
		return values
	}
	stores := append([]string{first.Store}, others...)
	rows := table{ratioHeading(first.condition()+"; per put", stores)}
	addRow := func(text string, values func(store string) byRound) {
		if slices.ContainsFunc(stores, func(store string) bool { return len(values(store)) > 0 }) {
			rows = append(rows, ratioRow(text, stores, values))
		}
	}
	if first.Shards > 1 && first.Rate == 0 {
		addRow("rate, to one shard's", func(store string) byRound {
			if store == etcdSystem {
				return nil
			}
			return rounds(store, first.Shards, "rate").dividedBy(rounds(store, 1, "rate"))
		})
	}
	for _, row := range groupsRows {
		addRow(row.text, func(store string) byRound { return rounds(store, first.Shards, row.key) })
	}
	return rows
}
