package console

import (
	"fmt"
	"testing"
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
	routes := []string{"heatmap", "shards", "shards/2", "keys", keysRoute("key", "users/00007"), "limits", "operations", "overview"}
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
	b.awaitText("Degraded", "2 of 3 nodes live")
	if !testing.Short() {
		b.awaitText("Not answering at " + s.Nodes[2].Address) // the doctor's finding
	}
	b.await(isCurrent)
	b.inspect("node-killed")
	visitAll("node-killed")

	s.Nodes[1].Kill()
	b.await(saysItIsOld, "no majority")
	b.inspect("majority-lost")
	visitAll("majority-lost")

	s.Nodes[0].Kill()
	b.await(saysItIsOld, "does not answer")
	b.inspect("own-node-killed")

	s.revive(t)
	b.await(isCurrent)
	b.inspect("revived")
}

// loginOutlastsALostMajority has a node that cannot check its user. The page must say that, and must not take it for a logout.
func (s *suite) loginOutlastsALostMajority(t *testing.T, b *tab) {
	b.tolerate(unanswered)
	s.Nodes[1].Kill()
	s.Nodes[2].Kill()
	b.await(saysItIsOld, "no majority")
	b.inspectBoth("majority-lost-with-users")
	s.revive(t)
	b.await(isCurrent)
	b.awaitText("Log out", s.Nodes[2].Address)
}
