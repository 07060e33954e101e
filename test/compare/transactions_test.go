package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

func transactionsFlags(t *testing.T, flags string) *config {
	t.Helper()
	c, err := readFlags(strings.Fields("-parts transactions " + flags))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTransactionsPlans(t *testing.T) {
	for flags, want := range map[string]string{
		"": "3 0 [1 24] [1 8 32]; 3 2 [1 24] [1 8 32]; 5 2 [1] [8]",
		"-transactions-members 5 -transactions-round-trips 2": "5 2 [1 24] [1 8 32]",
		"-transactions-shards 48 -transactions-clients 4":     "3 0 [48] [4]; 3 2 [48] [4]; 5 2 [48] [4]",
	} {
		var plans []string
		for _, p := range transactionsFlags(t, flags).transactions.plans() {
			plans = append(plans, fmt.Sprint(p.Members, p.RoundTripMillis, p.shards, p.clients))
		}
		if got := strings.Join(plans, "; "); got != want {
			t.Errorf("%q: %s, want %s", flags, got, want)
		}
	}
	if got := transactionsFlags(t, "").expectedTime(); got > 15*time.Minute {
		t.Errorf("the part is expected to take %v", got)
	}
}

func TestTransactionsSystems(t *testing.T) {
	for flags, want := range map[string]string{
		"": fmt.Sprintf("etcd 1, %[1]s 1, Kiloraft 1, %[1]s 24, Kiloraft 24", lastRelease),
		"-last-release=false -stores kiloraft -binary " + history.Release22996a1b: "22996a1b 1, Kiloraft 1, " +
			"22996a1b 24, Kiloraft 24",
	} {
		var systems []string
		for _, s := range transactionsFlags(t, flags).transactionsSystems([]int{1, 24}) {
			systems = append(systems, fmt.Sprint(s.name, " ", s.shards))
		}
		if got := strings.Join(systems, ", "); got != want {
			t.Errorf("%q: %s, want %s", flags, got, want)
		}
	}
}

func TestLoadsOfTheGoClients(t *testing.T) {
	p := transactionsFlags(t, "").transactions.plans()[0]
	for shape, want := range map[string]string{
		"put": "[1 8 32] true true true", "go-reads-10": "[1] true true false", "go-add": "[32] true true false",
	} {
		got := fmt.Sprint(p.clientsOf(shape), runsShape(system{name: etcdSystem}, shape),
			runsShape(system{name: kiloraftName}, shape), runsShape(system{name: "old"}, shape))
		if got != want {
			t.Errorf("%s: %s, want %s", shape, got, want)
		}
	}
}

// roundAt returns a round of one second.
func roundAt(rate, cpuMicros, entriesEach float64) transactionsRound {
	result := load.Result{Ops: uint64(rate), OpsPerSec: rate, ServerMicros: cpuMicros}
	return transactionsRound{Result: result, Entries: rate * entriesEach}
}

func TestRateIsWorseInMostRounds(t *testing.T) {
	figure := func(rates []float64) *transactionsFigure {
		f := &transactionsFigure{}
		for _, rate := range rates {
			f.Rounds = append(f.Rounds, roundAt(rate, 0, 0))
		}
		return f
	}
	for _, c := range []struct {
		own, other []float64
		want       bool
	}{
		{[]float64{740}, []float64{950}, true},
		{[]float64{950}, []float64{740}, false},
		{[]float64{900}, []float64{1000}, false},
		{[]float64{100, 1000, 1000}, []float64{1000, 1000, 1000}, false},
		{[]float64{400, 800, 1000}, []float64{500, 1000, 800}, true}, // although the medians are equal
		{[]float64{0}, []float64{1000}, true},
		{[]float64{0}, []float64{0}, false},
		{nil, []float64{1000}, false},
	} {
		if got := rateColumn.isClearlyWorse(figure(c.own), figure(c.other)); got != c.want {
			t.Errorf("%v beside %v is clearly worse: %v, want %v", c.own, c.other, got, c.want)
		}
	}
}

func TestTransactionsReport(t *testing.T) {
	r := &report{}
	transfers, puts := transactionsLoad{topology{3, 2}, "transfer", 8}, transactionsLoad{topology{5, 2}, "put", 8}
	lagging := roundAt(1000, 400, 1)
	lagging.Errors, lagging.FirstErrors = 7, []string{"future revision"}
	r.Transactions.add(transfers, etcdSystem, 1, lagging)
	r.Transactions.add(transfers, "old", 1, roundAt(900, 400, 0.9))
	r.Transactions.add(transfers, kiloraftName, 1, roundAt(520, 450, 0.9))
	r.Transactions.add(transfers, "old", 24, roundAt(500, 800, 3))
	r.Transactions.add(transfers, kiloraftName, 24, roundAt(500, 800, 3))
	broken := roundAt(0, 0, 0)
	broken.Errors, broken.WrongResults, broken.FirstErrors = 2, 1, []string{"timed out", "a key is missing"}
	r.Transactions.add(puts, etcdSystem, 1, roundAt(1000, 400, 1))
	r.Transactions.add(puts, "old", 1, broken)
	var b strings.Builder
	if err := r.write(&b, false); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{
		"| 3 members, 2 ms apart | clients | shards | etcd, /s | old, /s | to etcd | Kiloraft, /s | to etcd |",
		"| transfer | 8 | 1 | 1,000 | 900 | 0.90 | *† 520 | 0.52 | 400 / 400 / 450 | 1.0 / 0.90 / 0.90 | 7 / 0 / 0 |",
		"| transfer | 8 | 24 | 1,000 | * 500 | 0.50 | * 500 | 0.50 | 400 / * 800 / * 800 | 1.0 / * 3.0 / * 3.0 |",
		"| 5 members, 2 ms apart |",
		"| put | 8 | 1 | 1,000 | * 0 | 0.00 | – | – | 400 / – / – | 1.0 / – / – | 0 / 3 / 0 |",
		"build. REGRESSION: 3 members, 2 ms apart, transfer, 8 clients, Kiloraft: per second ERRORS:",
		"transfer, 8 clients, etcd: 7 failed, 0 wrong: future revision",
		"put, 8 clients, old: 2 failed, 1 wrong: timed out; a key is missing",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks\n%s\nIt is\n%s", want, b.String())
		}
	}
	if r.errors() != 3 {
		t.Errorf("%d errors, want only those of the Kiloraft", r.errors())
	}
	if err := r.write(io.Discard, true); err != nil {
		t.Error(err)
	}
}
