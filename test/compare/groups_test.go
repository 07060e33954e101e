package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestGroupsAlternateAndArePairedByRound(t *testing.T) {
	c, err := readFlags(strings.Fields("-groups-shards 1000 -groups-rates 0 -rounds 4 -last-release=false -binary off=sh"))
	if err != nil {
		t.Fatal(err)
	}
	// The second run of "off" has failed. The ratio of the medians would be 0.625.
	cpu := map[string][]float64{kiloraftName: {100, 200, 300, 400}, "off": {125, 0, 600, 400}, etcdSystem: {0, 0, 0, 0}}
	r, order := &report{Groups: c.planGroups("")}, ""
	for _, run := range r.Groups {
		order += run.Store[:1]
		if value := cpu[run.Store][run.Round-1]; value > 0 {
			run.Figures["cpu"] = value
		}
	}
	if order != "KoeeoKKoeeoK" {
		t.Errorf("the order is %s", order)
	}
	const want = "[[[1,000 shards, full load; per put Kiloraft off Kiloraft to it etcd Kiloraft to it] " +
		"[servers' CPU, µs 250 400 0.80 (0.50 to 1.00) – –]]]"
	if got := fmt.Sprint(r.tables()); got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
}

// A counter with a wrong name would only lose its row.
func TestGroupsReadCountersThatExist(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range groupsRows {
		if strings.HasPrefix(row.counter, "kiloraft_") && !strings.Contains(string(page), "`"+row.counter+"`") {
			t.Errorf("nodes have no metric %s", row.counter)
		}
	}
}
