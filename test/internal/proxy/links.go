package proxy

import (
	"fmt"
	"time"
)

// Link is one direction between two nodes: from the first to the second.
type Link [2]int

// Between returns the links between two groups, in both directions.
func Between(a, b []int) (links []Link) {
	for _, x := range a {
		for _, y := range b {
			links = append(links, Link{x, y}, Link{y, x})
		}
	}
	return links
}

// Block blocks links, and returns the function that opens them. No such function of a Proxy fails.
func (px *Proxy) Block(links []Link) (heal func() error) {
	return px.degrade(links, func(l *linkState, times int) { l.blocks += times })
}

// Delay delays all data on links.
func (px *Proxy) Delay(links []Link, by time.Duration) (heal func() error) {
	return px.degrade(links, func(l *linkState, times int) { l.delay += time.Duration(times) * by })
}

// Lose loses each chunk of data on links with a probability.
func (px *Proxy) Lose(links []Link, probability float64) (heal func() error) {
	return px.degrade(links, func(l *linkState, times int) { l.loss += float64(times) * probability })
}

// degrade changes links, and returns the function that undoes the change.
func (px *Proxy) degrade(links []Link, alter func(l *linkState, times int)) (heal func() error) {
	change := func(times int) {
		for _, link := range links {
			px.change(link[0], link[1], func(l *linkState) { alter(l, times) })
		}
	}
	change(1)
	return func() error {
		change(-1)
		return nil
	}
}

// Faults describes the links that have a fault. It returns "" if none has.
func (px *Proxy) Faults() (text string) {
	const lossMin = 1e-9 // less is the rounding of losses that were undone
	px.mu.Lock()
	defer px.mu.Unlock()
	for source, row := range px.links {
		for target, l := range row {
			if l.blocks != 0 || l.delay != 0 || max(l.loss, -l.loss) > lossMin {
				text += fmt.Sprintf("%d to %d: %+v\n", source, target, l)
			}
		}
	}
	return text
}
