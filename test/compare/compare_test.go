package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

func TestReport(t *testing.T) {
	r := &report{Systems: []string{"etcd", "one shard", "48 shards"}, Etcd: "v3.7.4", Seconds: 4}
	for _, v := range []float64{1000, 1100, 900} {
		r.add(bench.Put, 64, "etcd", &load.Result{OpsPerSec: v, P99Millis: 20, ServerMicros: 150, BytesWritten: 12345})
		r.add(bench.Put, 64, "one shard", &load.Result{OpsPerSec: 3 * v, P99Millis: 4.25, ServerMicros: 50})
	}
	r.add(bench.Put, 64, "one shard", &load.Result{Errors: 7, FirstErrors: []string{"timed out"}, OpsPerSec: 3000})
	r.Idle = []idleFigures{{System: "etcd", FormSeconds: 2.2, CorePercent: 1.23, MemoryBytes: 100 << 20}, {System: "48 shards", Failure: "not ready"}}
	var b strings.Builder
	if err := r.write(&b, false); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| operation | clients |  etcd | one shard | ratio | 48 shards | ratio | spread |      p99, ms | server CPU, µs |     written, B |\n" +
			"|-----------|--------:|------:|----------:|------:|----------:|------:|-------:|-------------:|---------------:|---------------:|\n" +
			"| put       |      64 | 1,000 |     3,000 |   3.0 |         – |     – |  ±10 % | 20 / 4.2 / – |   150 / 50 / – | 12,300 / 0 / – |\n",
		"| etcd      |         2 s |              1.2 |         100 |              – |\n",
		"| 48 shards |   not ready |                – |           – |              – |\n",
		"ERRORS: one shard, put, 64 clients, round 4: 7 operations failed; the first: timed out\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the report lacks\n%s\nIt is\n%s", want, b.String())
		}
	}
	if r.errors() != 7 {
		t.Errorf("%d errors", r.errors())
	}
}

func TestTablesOfKubernetes(t *testing.T) {
	r := &report{Systems: []string{"etcd", "48 shards"}}
	r.add(load.Guarded, 64, "etcd", &load.Result{OpsPerSec: 2000, P99Millis: 80, ServerMicros: 700})
	r.add(load.Guarded, 64, "48 shards", &load.Result{OpsPerSec: 3000, P99Millis: 50, ServerMicros: 280})
	r.Kubernetes.note("etcd", "most nodes", 10_000)
	r.Kubernetes.note(kiloraftName, "most nodes", 25_000)
	r.addKubernetesRun(system{name: "etcd"}, &kubernetes.Report{LostEvents: 2, FirstErrors: []string{"missing"}})
	var b strings.Builder
	if err := r.write(&b, false); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"| 48 shards | 64 | 3,000 | 1.50 | ±0 % | 50 | 280 | 0.40 | 0 |", "| most nodes | 10,000 | 25,000 | 2.50 |", "ERRORS: etcd, Kubernetes: the check has failed: 2 events lost"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks\n%s\nIt is\n%s", want, b.String())
		}
	}
	if len(r.tables()) != 2 || r.errors() != 2 {
		t.Errorf("%d tables, %d errors", len(r.tables()), r.errors())
	}
}

func TestLongPartsNeedSpace(t *testing.T) {
	c, err := readFlags(strings.Fields("-parts large -large-keys 1000000000 -large-bytes 1000000"))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.checkMachine(); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Error(err)
	}
}

func TestEtcdClientHasItsOwnColumn(t *testing.T) {
	c := &config{self: "native", etcd: "clientv3", shards: []int{1, 48}, clients: []int{64}, workloads: []bench.Workload{bench.Put}}
	r := &report{}
	for _, s := range c.systems() {
		r.Systems = append(r.Systems, s.name)
		for _, m := range c.measurements(s) {
			r.add(m.workload, m.clients, m.column, &load.Result{OpsPerSec: map[string]float64{"clientv3": 100, "native": 300}[m.loader]})
		}
	}
	rows := r.loadTable()
	if got := strings.Join(rows[1][:9], " "); rows[0][7] != "48 shards, etcd API" || got != "put 64 100 300 3.0 300 3.0 100 1.0" {
		t.Errorf("%q", rows)
	}
}

func TestNumbers(t *testing.T) {
	for _, c := range []struct {
		value float64
		want  string
	}{{0, "0"}, {0.042, "0.04"}, {19.94, "19.9"}, {20.4, "20"}, {999, "999"}, {9_876, "9,880"}, {123_456, "123,000"}, {median(nil), "–"}, {median([]float64{4, 1, 2, 3}), "2.5"}} {
		if got := numberText(c.value); got != c.want {
			t.Errorf("%v: %q, want %q", c.value, got, c.want)
		}
	}
}

func TestFlags(t *testing.T) {
	c, err := readFlags(strings.Fields("-parts put,idle -clients 1,64 -rounds 2 -seconds 0.5 -idle-shards 7 -o json"))
	if err != nil || len(c.workloads) != 1 || len(c.parts) != 2 || len(c.clients) != 2 || c.duration != 500*time.Millisecond || !c.json {
		t.Errorf("%+v, %v", c, err)
	}
	if got := c.expectedTime(); got.Round(time.Minute) != 5*time.Minute {
		t.Errorf("expected time: %v", got)
	}
	for _, wrong := range []string{"-parts nothing", "-watch nothing", "-watch-events 0", "-clients 0", "-clients 1,,2", "-idle-shards x", "-rounds 0", "-seconds 0", "-shards 0", "-o yaml", "more",
		"-stores tikv", "-guarded-keys 1", "-large-keys 1", "-survive-downtime -1s", "-delete-keys 1", "-delete-shards 1", "-delete-leased-keys 0", "-merge-shards 1",
		"-groups nothing", "-groups-shards 0", "-groups-rates -1", "-groups-puts 0", "-binary sh", "-binary etcd=sh", "-binary a=sh -binary a=sh", "-binary a=/nothing",
		"-everyday nothing", "-everyday-after 3", "-everyday-after 3m,0s", "-everyday-window 0s", "-everyday-rest -1s",
		"-standby nothing", "-standby-nodes 0", "-standby-duration 0s", "-standby-rate-duration 0s", "-standby-mib 0",
		"-expiry-time 1s", "-faults nothing", "-fault-duration 1s", "-faults-at-once 0",
		"-conditions nothing", "-conditions-nodes 0", "-conditions-time 1s",
		"-transactions nothing", "-transactions-round-trips -1", "-transactions-shards 97", "-transactions-clients 0",
		"-transactions-members 2", "-transactions-time 0s", "-distance-members 4", "-binary " + lastRelease,
		"-sustained-time 1s", "-calls nothing", "-calls (", "-sustained-nodes 0", "-sustained-pods -1", "-retention 1s", "-round-trip 0s", "-disk-delay 1h"} {
		if c, err := readFlags(strings.Fields(wrong)); err == nil {
			t.Errorf("%s: %+v", wrong, c)
		}
	}
}

// Whatever happens, stop ends the processes and removes their folder.
func TestCluster(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	c, err := newCluster()
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range []string{"exec sleep 1000", "echo no disk; exit 3"} {
		if err := c.start(&node{binary: "sh", args: []string{"-c", script}}); err != nil {
			t.Fatal(err)
		}
	}
	never := func(context.Context) bool { return false }
	if err := c.waitUntil(t.Context(), time.Minute, never); err == nil || !strings.Contains(err.Error(), "has ended (exit status 3): no disk") {
		t.Error(err)
	}
	if err := c.stop(); err != nil {
		t.Error(err)
	}
	<-c.Nodes[0].Process().Ended()
	if _, err := os.Stat(c.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder remains: %v", err)
	}
}

func TestBalanced(t *testing.T) {
	s := status{NodesLive: 3, Shards: 48}
	s.Members = []localcluster.Member{{Leaders: 17}, {Leaders: 16}, {Leaders: 15}}
	if !s.balanced() {
		t.Error("17, 16 and 15 leaders are balanced")
	}
	if s.Members[2].Leaders = 12; s.balanced() {
		t.Error("17 and 12 leaders are not balanced")
	}
	if (status{}).ready() {
		t.Error("a cluster that does not answer is not ready")
	}
}
