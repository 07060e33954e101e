package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/proxy"
)

// networkFaults are faults of the network. Those that need namespaces drop packets; the proxy
// implements the others.
var networkFaults = []fault{
	{kind: "partition", durationMin: 2 * time.Second, durationMax: 6 * time.Second, inject: partition},
	{kind: "one-way", durationMin: 2 * time.Second, durationMax: 6 * time.Second, inject: cutOneWay},
	{kind: "bridge", durationMin: 2 * time.Second, durationMax: 6 * time.Second, inject: bridge},
	{kind: "delay", durationMin: 2 * time.Second, durationMax: 5 * time.Second, inject: delay},
	{kind: "loss", durationMin: 2 * time.Second, durationMax: 5 * time.Second, inject: lose},
	{kind: "unplug", durationMin: time.Second, durationMax: 6 * time.Second, needsNamespaces: true, inject: unplug},
	{kind: "holes", durationMin: 2 * time.Second, durationMax: 6 * time.Second, needsNamespaces: true, inject: dropPackets},
}

// forEach calls do for each link.
func forEach(links []proxy.Link, do func(source, target int) error) error {
	var errs []error
	for _, w := range links {
		errs = append(errs, do(w[0], w[1]))
	}
	return errors.Join(errs...)
}

// partition divides the nodes at random into a minority and a majority. Clients are with the
// majority, or reach all nodes.
func (nem *nemesis) partition(rnd *rand.Rand) (minority, majority []int) {
	order := rnd.Perm(len(nem.Nodes))
	size := 1 + rnd.IntN((len(nem.Nodes)-1)/2)
	for k, i := range order {
		if k < size {
			minority = append(minority, nem.Nodes[i].number)
		} else {
			majority = append(majority, nem.Nodes[i].number)
		}
	}
	if rnd.IntN(2) == 0 {
		majority = append(majority, proxy.External)
	}
	return minority, majority
}

func partition(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	minority, majority := nem.partition(rnd)
	return fmt.Sprintf("%s | %s", group(minority), group(majority)), nem.proxy.Block(proxy.Between(minority, majority)), nil
}

// cutOneWay blocks everything that a node sends to the others, or receives from them.
func cutOneWay(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	order := rnd.Perm(len(nem.Nodes))
	one := nem.Nodes[order[0]].number
	incoming := rnd.IntN(2) == 0
	var links []proxy.Link
	for _, i := range order[1:] {
		w := proxy.Link{one, nem.Nodes[i].number}
		if incoming {
			w = proxy.Link{w[1], w[0]}
		}
		links = append(links, w)
	}
	what := "cannot send to"
	if incoming {
		what = "receives nothing from"
	}
	return fmt.Sprintf("node %d %s the others", one, what), nem.proxy.Block(links), nil
}

// bridge divides all nodes but one into two groups that cannot reach each other. The remaining
// node reaches all.
func bridge(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	order := rnd.Perm(len(nem.Nodes))
	var sides [2][]int
	for k, i := range order[1:] {
		sides[k%2] = append(sides[k%2], nem.Nodes[i].number)
	}
	return fmt.Sprintf("%s | %s, but node %d reaches all", group(sides[0]), group(sides[1]), nem.Nodes[order[0]].number),
		nem.proxy.Block(proxy.Between(sides[0], sides[1])), nil
}

// randomLinks returns all links between nodes, or all links of a random node.
func (nem *nemesis) randomLinks(rnd *rand.Rand) (what string, links []proxy.Link) {
	all := []int{}
	for _, n := range nem.Nodes {
		all = append(all, n.number)
	}
	one := nem.Nodes[rnd.IntN(len(nem.Nodes))].number
	if rnd.IntN(2) == 0 {
		return fmt.Sprintf("to and from node %d", one), proxy.Between([]int{one}, append(without(all, one), proxy.External))
	}
	for i, a := range all {
		links = append(links, proxy.Between([]int{a}, all[i+1:])...)
	}
	return "between all nodes", links
}

func delay(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	what, links := nem.randomLinks(rnd)
	by := randomDuration(rnd, 5*time.Millisecond, 250*time.Millisecond).Round(time.Millisecond)
	return fmt.Sprintf("%v %s", by, what), nem.proxy.Delay(links, by), nil
}

func lose(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	what, links := nem.randomLinks(rnd)
	percent := 1 + rnd.IntN(15)
	return fmt.Sprintf("%d %% %s", percent, what), nem.proxy.Lose(links, float64(percent)/100), nil
}

func unplug(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	one := nem.Nodes[rnd.IntN(len(nem.Nodes))].number
	return fmt.Sprintf("node %d is off the network", one), func() error { return nem.netns.plug(one) }, nem.netns.unplug(one)
}

// dropPackets drops all packets between two groups, in one direction or both.
func dropPackets(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	minority, majority := nem.partition(rnd)
	majority = without(majority, proxy.External)
	links, arrow := proxy.Between(minority, majority), "| "
	if rnd.IntN(2) == 0 {
		arrow = "–/→ "
		var oneWay []proxy.Link
		for i := 0; i < len(links); i += 2 {
			oneWay = append(oneWay, links[i])
		}
		links = oneWay
	}
	return fmt.Sprintf("%s %s%s, packets are dropped", group(minority), arrow, group(majority)),
		func() error { return forEach(links, nem.netns.removeBlackhole) }, forEach(links, nem.netns.blackhole)
}

func without(all []int, one int) []int {
	return slices.DeleteFunc(slices.Clone(all), func(n int) bool { return n == one })
}

// group returns the names of nodes and clients for the log.
func group(members []int) string {
	var names []string
	for _, m := range members {
		if m == proxy.External {
			names = append(names, "clients")
			continue
		}
		names = append(names, fmt.Sprint(m))
	}
	return strings.Join(names, " ")
}

func numbers(nodes []*node) string {
	var all []int
	for _, n := range nodes {
		all = append(all, n.number)
	}
	return group(all)
}
