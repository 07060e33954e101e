package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/compare/load"
)

func TestOtherBinariesAlternateAndArePairedByRound(t *testing.T) {
	c, err := readFlags(strings.Fields("-parts put -clients 64 -shards 1 -rounds 3 -stores kiloraft -binary old=sh"))
	if err != nil {
		t.Fatal(err)
	}
	rates := map[string][]float64{"one shard": {100, 200, 300}, "old, one shard": {125, 400, 300}}
	r := &report{Binaries: []string{"old"}}
	_ = c.inTurns(c.allSystems(), func(s system, round int) error {
		for _, m := range c.measurements(s) {
			r.add(m.workload, m.clients, m.column, &load.Result{OpsPerSec: rates[s.name][round]})
		}
		return nil
	})
	for _, system := range []string{"one shard", "one shard, etcd API"} {
		want := "[put, 64 clients, " + system + ": per second 200 300 0.80 (0.50 to 1.00)]"
		if got := fmt.Sprint(r.tables()); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", got, want)
		}
	}
	order := ""
	for _, s := range c.largeRuns() {
		order += s.name[:1]
	}
	if order != "KooKKo" {
		t.Errorf("the order of the part large is %s", order)
	}
}

func TestRatiosOfMissingFigures(t *testing.T) {
	r := &report{Everyday: namedFigures{{"CPU", map[string][]float64{kiloraftName: {100, 300}, etcdSystem: {400}}}}}
	r.Everyday.note(kiloraftName, "calls", notMeasured)
	const want = "[[[everyday Kiloraft etcd Kiloraft to it] [CPU 200 400 0.50] [calls – – –]]]"
	if got := fmt.Sprint(r.tables()); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	if err := r.write(io.Discard, true); err != nil {
		t.Error(err)
	}
}
