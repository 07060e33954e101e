package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

// plans returns random plans as text.
func plans(seed uint64, n int) (all []string) {
	d := faultDeck{faults: slices.Concat(processFaults, networkFaults), rnd: rand.New(rand.NewPCG(seed, 1))}
	for range n {
		p := d.plan()
		all = append(all, fmt.Sprint(p.kind, p.duration, p.pause, p.overlap, p.seed))
	}
	return all
}

func TestSeedDecidesFaults(t *testing.T) {
	if !slices.Equal(plans(7, 50), plans(7, 50)) {
		t.Error("one seed gives two plans")
	}
	if slices.Equal(plans(7, 50), plans(8, 50)) {
		t.Error("two seeds give one plan")
	}
}

func TestEveryKindBeforeOneRepeats(t *testing.T) {
	all := slices.Concat(processFaults, networkFaults)
	d := faultDeck{faults: all, rnd: rand.New(rand.NewPCG(3, 1))}
	for range 3 {
		dealt := map[string]bool{}
		for range all {
			p := d.plan()
			if dealt[p.kind] {
				t.Errorf("%s is dealt twice", p.kind)
			}
			dealt[p.kind] = true
			if p.duration < p.durationMin || p.duration > p.durationMax {
				t.Errorf("%s lasts %v", p.kind, p.duration)
			}
		}
	}
}

// newTestNemesis returns a nemesis for nodes without processes.
func newTestNemesis(t *testing.T, nodes int) *nemesis {
	fs := &failures{logf: t.Logf, stop: func() {}}
	c := &cluster{proxy: proxy.New(nodes, rand.New(rand.NewPCG(1, 1))), failures: fs}
	t.Cleanup(c.proxy.Close)
	for i := range nodes {
		c.Nodes = append(c.Nodes, &node{number: i + 1})
	}
	return &nemesis{cluster: c, ctx: context.Background(), logf: t.Logf, availability: newAvailability(1, time.Now(), func(int, time.Duration) {})}
}

// Healing undoes the faults of the proxy, in any order.
func TestNetworkFaultsAreHealed(t *testing.T) {
	nem := newTestNemesis(t, 5)
	for seed := range uint64(50) {
		var heals []func() error
		for _, kind := range networkFaults {
			if kind.needsNamespaces {
				continue
			}
			before := nem.proxy.Faults()
			what, heal, err := kind.inject(nem, rand.New(rand.NewPCG(seed, 3)))
			if err != nil {
				t.Fatal(err)
			}
			if nem.proxy.Faults() == before {
				t.Errorf("%s (%s) changes nothing", kind.kind, what)
			}
			heals = append(heals, heal)
		}
		for _, heal := range heals {
			if err := heal(); err != nil {
				t.Fatal(err)
			}
		}
		if left := nem.proxy.Faults(); left != "" {
			t.Fatalf("seed %d leaves\n%s", seed, left)
		}
	}
}

// partition never cuts off a majority of the nodes.
func TestPartitionsLeaveAMajority(t *testing.T) {
	for nodes := nodesMin; nodes <= nodesMax; nodes++ {
		nem := newTestNemesis(t, nodes)
		for seed := range uint64(100) {
			minority, majority := nem.partition(rand.New(rand.NewPCG(seed, 3)))
			if got := without(majority, proxy.External); len(minority) == 0 || len(minority) >= len(got) || len(minority)+len(got) != nodes {
				t.Fatalf("%v | %v of %d nodes", minority, majority, nodes)
			}
		}
	}
}

func TestReserveIsExclusive(t *testing.T) {
	nem := newTestNemesis(t, 3)
	rnd := rand.New(rand.NewPCG(1, 1))
	first, err := nem.reserve(rnd, 2)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nem.reserve(rnd, 2); !errors.Is(err, errBusy) {
		t.Errorf("two of one node that is left: %v", err)
	}
	if second, err := nem.reserve(rnd, 1); err != nil || slices.Contains(first, second[0]) {
		t.Errorf("%v after %v, %v", second, first, err)
	}
	release(first)
	if again, err := nem.reserve(rnd, 2); err != nil || !slices.Equal(again, first) {
		t.Errorf("%v, %v; want %v", again, err, first)
	}
}

// A fault that cannot be injected or healed fails the run. One without a free node does not.
func TestFailedFaults(t *testing.T) {
	broken := errors.New("broken")
	for _, c := range []struct {
		injectErr, healErr error
		want               string
	}{{nil, nil, ""}, {errBusy, nil, ""}, {broken, nil, "test: broken"}, {nil, broken, "test cannot be healed: broken"}} {
		nem := newTestNemesis(t, 3)
		nem.inject(plan{fault: &fault{kind: "test", inject: func(*nemesis, *rand.Rand) (string, func() error, error) {
			return "", func() error { return c.healErr }, c.injectErr
		}}})()
		if got := strings.Join(nem.failures.messages, ";"); got != c.want {
			t.Errorf("inject: %v, heal: %v: %q", c.injectErr, c.healErr, got)
		}
	}
}
