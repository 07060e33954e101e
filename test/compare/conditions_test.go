package main

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

func TestClearlyWorse(t *testing.T) {
	for _, c := range []struct {
		heading      string
		value, other float64
		want         bool
	}{
		{"failed requests", 0, 0, false},
		{"failed requests", 9, 0, false},
		{"failed requests", 10, 0, true},
		{"failed requests", 3500, 2000, false},
		{"failed requests", 4000, 2000, true},
		{"failed requests", 0, 4000, false},
		{"lost watches", 0, 0, false},
		{"lost watches", 1, 0, true},
		{"lost watches", 3, 2, false},
		{"lost leases", 1, 0, true},
		{"lost leases", 1, 1, false},
		{"elections", 2, 0, false},
		{"elections", 3, 0, true},
		{"elections", 9, 6, false},
		{"median, ms", 12, 2, false},
		{"median, ms", 30, 2, true},
		{"median, ms", 1200, 880, false},
		{"median, ms", 250, 160, true},
		{"p99, ms", 200, 6, false},
		{"p99, ms", 1100, 6, true},
		{"p99, ms", 2600, 1800, false},
		{"p99, ms", math.NaN(), 6, false},
		{"p99, ms", 4000, math.NaN(), false},
		{"between nodes, B/write", 12_000, 11_000, false},
		{"between nodes, B/write", 11_000, 5000, true},
	} {
		i := slices.IndexFunc(conditionColumns, func(one conditionColumn) bool { return one.heading == c.heading })
		if got := conditionColumns[i].isClearlyWorse(c.value, c.other); got != c.want {
			t.Errorf("%s: %v beside %v is clearly worse: %v, want %v", c.heading, c.value, c.other, got, c.want)
		}
	}
}

func figuresOf(condition, system string, load kubernetes.Report, p99 float64) conditionFigures {
	f := conditionFigures{Condition: condition, System: system}
	load.Latency.P50, load.Latency.P99 = 3, p99
	f.addLoad(&load)
	began := time.Now()
	f.addTraffic(linkTraffic{began, []uint64{500, 0}}, linkTraffic{began.Add(time.Second), []uint64{30_500, 10_000}})
	return f
}

func TestConditionsReport(t *testing.T) {
	r := &report{}
	for _, f := range []conditionFigures{
		figuresOf("none", etcdSystem, kubernetes.Report{Ops: 10}, 900),
		figuresOf("none", "old", kubernetes.Report{Ops: 10}, 20),
		figuresOf("none", kiloraftName, kubernetes.Report{Ops: 10, WatchesResumed: 1, LostEvents: 2,
			FirstErrors: []string{"missing"}, Errors: 1000, Retries: 200, NeverBegun: 34}, 20),
		figuresOf("lists", etcdSystem, kubernetes.Report{Errors: 5}, 0),
		{Condition: "lists", System: "old", Failure: "a node has ended"},
		figuresOf("lists", kiloraftName, kubernetes.Report{Ops: 10}, 5000),
	} {
		r.Conditions.add(f)
	}
	r.Conditions.Unavailable = []unavailableCondition{{"cpu-quota", "no root"}}
	var b strings.Builder
	if err := r.write(&b, false); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{
		"| none | etcd | 0 | 0 | 0 | 0 | 3.0 | †‡ 900 | 4,000 |",
		"| none | old | 0 | 0 | 0 | 0 | 3.0 | 20 | 4,000 |",
		"| none | Kiloraft | *† 1,234 | *† 1 | 0 | 0 | 3.0 | 20 | 4,000 |",
		"| lists | etcd | 5 | 0 | 0 | 0 | – | – | – |",
		"| lists | old | – | – | – | – | – | – | – |",
		"| lists | Kiloraft | 0 | 0 | 0 | 0 | 3.0 | 5,000 | 4,000 |",
		"| cpu-quota | no root |",
		"build. REGRESSION: none: failed requests; lost watches ERRORS: Kiloraft, none: the check has failed",
		"ERRORS: old, lists: a node has ended",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks\n%s\nIt is\n%s", want, b.String())
		}
	}
	if r.errors() != 3 {
		t.Errorf("%d errors, want two lost events and a failed run", r.errors())
	}
}

func TestConditionStores(t *testing.T) {
	for flags, want := range map[string][]string{
		"":                                   {etcdSystem, lastRelease, kiloraftName},
		"-last-release=false -binary old=sh": {etcdSystem, "old", kiloraftName},
		"-stores etcd":                       {etcdSystem, lastRelease},
	} {
		c, err := readFlags(strings.Fields("-parts conditions " + flags))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range c.regressionStores() {
			got = append(got, s.name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", flags, got, want)
		}
	}
}

func TestUnavailableConditionsAreNamed(t *testing.T) {
	c, err := readFlags(strings.Fields("-parts conditions -conditions slow-syncs,capped-disks -last-release=false"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("PATH", "") // so there is neither strace nor mkfs.ext4
	r := &report{}
	if err := c.measureConditions(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	got := r.Conditions.Unavailable
	if len(r.Conditions.Runs) > 0 || len(got) != 2 || got[0].Condition != "slow-syncs" || got[0].Reason == "" {
		t.Errorf("%+v", r.Conditions)
	}
}

func TestConditionWithoutAnEffectIsNoticed(t *testing.T) {
	err := expectSlowWrite(t.Context(), nil, t.TempDir(), 1, time.Hour)
	if err == nil || !strings.Contains(err.Error(), "should take at least") {
		t.Error(err)
	}
}

// Requests begin on time while earlier ones hang, and those that still hang at the end count too.
func TestOutcomesAtRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 950*time.Millisecond)
		defer cancel()
		var o outcomes
		o.atRate(ctx, 10, func(ctx context.Context, number int) error {
			switch {
			case number == 0:
				return errors.New("rejected")
			case number%2 == 0:
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if got := o.String(); got != "5 succeeded, 5 failed" {
			t.Error(got)
		}
	})
}
