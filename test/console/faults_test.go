package console

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

const (
	saysItIsOld = `document.body.hasAttribute('data-stale') && document.querySelector('[role=alert]').innerText.includes(%s)`
	isCurrent   = `!document.body.hasAttribute('data-stale') && !document.querySelector('.stale') && !document.querySelector('[role=alert]').innerText`
)

// faults kills one node after the other, while the overview is open, and starts them again.
func (s *suite) faults(t *testing.T) {
	defer s.revive(t)
	b := s.openTab(t, desktop)
	b.open(s.console())
	b.tolerate(unanswered)
	routes := []string{"heatmap", "callers", "shards", "shards/2", "keys", keysRoute("key", "users/00007"), "limits", "operations", "events",
		"node/3", "overview"}
	visitAll := func(fault string) {
		if testing.Short() {
			return
		}
		for i, route := range routes {
			b.visit(route)
			b.inspect(fmt.Sprintf("%s-%d", fault, i+1))
		}
	}

	s.Nodes[2].Kill()
	b.awaitText("Degraded", "2 of 3 nodes live", "The next node failure can cause an outage")
	if !testing.Short() {
		b.awaitText("Unreachable at " + s.Nodes[2].Address) // the doctor's finding
		if text := b.text(); !strings.Contains(text, "kiloraft status --wait") || strings.Contains(text, "decommission") {
			t.Errorf("the advice for a node that has just stopped is not to wait for it:\n%s", text)
		}
	}
	b.await(isCurrent)
	b.inspect("node-killed")
	b.visit("shards")
	b.await(`[...new Set([...document.querySelectorAll('td .node-chip.silent')].map((chip) => chip.title))].join() ===
		'Node 3: voter, unreachable'`)
	b.expectNoText("silent")
	b.visit("node/3")
	b.awaitText("Node 3 became unreachable from node", "no response", "node 3: unreachable")
	b.expectNoText("silent")
	b.await(`Object.values(` + readChart + `).some((legend) => /Writes \d/.test(legend))`)
	b.inspect("page-of-a-dead-node")
	b.visit("overview")
	visitAll("node-killed")

	s.Nodes[1].Kill()
	b.await(saysItIsOld, "no quorum")
	b.inspect("majority-lost")
	visitAll("majority-lost")

	s.Nodes[0].Kill()
	b.await(saysItIsOld, "is unreachable")
	b.inspect("own-node-killed")

	s.revive(t)
	b.await(isCurrent)
	b.inspect("revived")
}

// readChart is the legend of the first chart by time, as the arrow keys read it.
const readChart = `(() => {
	const [plot, read] = [document.querySelector('.plot'), {}];
	for (let i = 0; i < 180 && plot?.querySelector('canvas'); i++) {
		plot.dispatchEvent(new KeyboardEvent('keydown', {key: i === 0 ? 'Home' : 'ArrowRight'}));
		read[plot.parentElement.querySelector('header > span').textContent] = plot.nextElementSibling.textContent;
	}
	return read;
})()`

// wholeHeatSteps returns the number of the heat map's steps in which no node is missing.
func wholeHeatSteps(b *tab) int {
	return evaluate[int](b, `import('./api.js').then(({call}) => call('HeatMap', {seconds: 900}, {}))
		.then(({timeline}) => timeline.missing_nodes.filter((nodes) => nodes === 0).length)`)
}

// pastOutlastsANode kills a node that has served, and expects the same chart, also after a reload.
func (s *suite) pastOutlastsANode(t *testing.T) {
	defer s.revive(t)
	const hasWrites = `Object.values(` + readChart + `).some((legend) => /Writes [1-9]/.test(legend))`
	s.run(t, "shard", "transfer-leader", s.shardOf(t, "events/"), "--to", "3")
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/overview?period=5m&node=3")
	b.tolerate(unanswered)
	b.await(hasWrites)
	b.visit("overview?period=5m")
	b.await(hasWrites)
	before := evaluate[map[string]string](b, readChart)
	maps.DeleteFunc(before, func(_, legend string) bool { return strings.ContainsAny(legend, "–≥") })
	heat := wholeHeatSteps(b)
	s.Nodes[2].Kill()

	for range 2 {
		b.awaitText("node 3: unreachable")
		after, compared := evaluate[map[string]string](b, readChart), 0
		for at, legend := range before {
			if after[at] == "" {
				continue // it has left the chart
			}
			if compared++; after[at] != legend {
				t.Errorf("at %s the chart had %q, and has %q", at, legend, after[at])
			}
		}
		if compared == 0 || !strings.Contains(b.text(), "Writes ≥") {
			t.Errorf("%d steps are left, or the sum without node 3 passes for the whole:\n%s", compared, b.text())
		}
		if left := wholeHeatSteps(b); heat == 0 || left < heat-5 {
			t.Errorf("the heat map had %d whole steps, and has %d", heat, left)
		}
		b.inspect("past-of-a-dead-node")
		run(b, chromedp.Reload())
	}
}

// loginOutlastsALostMajority has a node that cannot check its user. The page must say that, and must not take it for a logout.
func (s *suite) loginOutlastsALostMajority(t *testing.T, b *tab) {
	b.tolerate(unanswered)
	s.Nodes[1].Kill()
	s.Nodes[2].Kill()
	b.await(saysItIsOld, "no quorum")
	b.inspectBoth("majority-lost-with-users")
	s.revive(t)
	b.await(isCurrent)
	b.awaitText("Log out", s.Nodes[2].Address)
}
