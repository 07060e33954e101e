package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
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

// link is one direction between two nodes: from the first to the second.
type link [2]int

// between returns the links between two groups, in both directions.
func between(a, b []int) (links []link) {
	for _, x := range a {
		for _, y := range b {
			links = append(links, link{x, y}, link{y, x})
		}
	}
	return links
}

// forEach calls do for each link.
func forEach(links []link, do func(source, target int) error) error {
	var errs []error
	for _, w := range links {
		errs = append(errs, do(w[0], w[1]))
	}
	return errors.Join(errs...)
}

// block blocks links, and returns the function that opens them.
func (px *proxy) block(links []link) (heal func() error) {
	return px.degrade(links, func(l *linkState, times int) { l.blocks += times })
}

// degrade changes links, and returns the function that undoes the change.
func (px *proxy) degrade(links []link, alter func(l *linkState, times int)) (heal func() error) {
	change := func(times int) error {
		return forEach(links, func(source, target int) error {
			px.change(source, target, func(l *linkState) { alter(l, times) })
			return nil
		})
	}
	_ = change(1) // this cannot fail
	return func() error { return change(-1) }
}

// partition divides the nodes at random into a minority and a majority. Clients are with the
// majority, or reach all nodes.
func (nem *nemesis) partition(rnd *rand.Rand) (minority, majority []int) {
	order := rnd.Perm(len(nem.nodes))
	size := 1 + rnd.IntN((len(nem.nodes)-1)/2)
	for k, i := range order {
		if k < size {
			minority = append(minority, nem.nodes[i].number)
		} else {
			majority = append(majority, nem.nodes[i].number)
		}
	}
	if rnd.IntN(2) == 0 {
		majority = append(majority, external)
	}
	return minority, majority
}

func partition(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	minority, majority := nem.partition(rnd)
	return fmt.Sprintf("%s | %s", group(minority), group(majority)), nem.proxy.block(between(minority, majority)), nil
}

// cutOneWay blocks everything that a node sends to the others, or receives from them.
func cutOneWay(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	order := rnd.Perm(len(nem.nodes))
	one := nem.nodes[order[0]].number
	incoming := rnd.IntN(2) == 0
	var links []link
	for _, i := range order[1:] {
		w := link{one, nem.nodes[i].number}
		if incoming {
			w = link{w[1], w[0]}
		}
		links = append(links, w)
	}
	what := "cannot send to"
	if incoming {
		what = "receives nothing from"
	}
	return fmt.Sprintf("node %d %s the others", one, what), nem.proxy.block(links), nil
}

// bridge divides all nodes but one into two groups that cannot reach each other. The remaining
// node reaches all.
func bridge(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	order := rnd.Perm(len(nem.nodes))
	var sides [2][]int
	for k, i := range order[1:] {
		sides[k%2] = append(sides[k%2], nem.nodes[i].number)
	}
	return fmt.Sprintf("%s | %s, but node %d reaches all", group(sides[0]), group(sides[1]), nem.nodes[order[0]].number),
		nem.proxy.block(between(sides[0], sides[1])), nil
}

// randomLinks returns all links between nodes, or all links of a random node.
func (nem *nemesis) randomLinks(rnd *rand.Rand) (what string, links []link) {
	all := []int{}
	for _, n := range nem.nodes {
		all = append(all, n.number)
	}
	one := nem.nodes[rnd.IntN(len(nem.nodes))].number
	if rnd.IntN(2) == 0 {
		return fmt.Sprintf("to and from node %d", one), between([]int{one}, append(without(all, one), external))
	}
	for i, a := range all {
		links = append(links, between([]int{a}, all[i+1:])...)
	}
	return "between all nodes", links
}

func delay(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	what, links := nem.randomLinks(rnd)
	by := randomDuration(rnd, 5*time.Millisecond, 250*time.Millisecond).Round(time.Millisecond)
	return fmt.Sprintf("%v %s", by, what), nem.proxy.degrade(links, func(l *linkState, times int) { l.delay += time.Duration(times) * by }), nil
}

func lose(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	what, links := nem.randomLinks(rnd)
	percent := 1 + rnd.IntN(15)
	return fmt.Sprintf("%d %% %s", percent, what), nem.proxy.degrade(links, func(l *linkState, times int) { l.loss += float64(times*percent) / 100 }), nil
}

func unplug(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	one := nem.nodes[rnd.IntN(len(nem.nodes))].number
	return fmt.Sprintf("node %d is off the network", one), func() error { return nem.netns.plug(one) }, nem.netns.unplug(one)
}

// dropPackets drops all packets between two groups, in one direction or both.
func dropPackets(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	minority, majority := nem.partition(rnd)
	majority = without(majority, external)
	links, arrow := between(minority, majority), "| "
	if rnd.IntN(2) == 0 {
		arrow = "–/→ "
		var oneWay []link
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
		if m == external {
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
