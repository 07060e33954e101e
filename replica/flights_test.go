package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
)

// Flights take far longer than the smallest round trip. They still leave at even intervals, so that no write waits for
// most of a flight before its own begins.
func TestFlightsArePacedByTheirOwnTime(t *testing.T) {
	const flightTime, step = 400 * time.Millisecond, 5 * time.Millisecond
	h := newTransactionTest(t)
	h.store.cfg.RoundTrip.Set(betweenRegions)
	h.revisions.next, h.revisions.usesLease = 100, true
	g, landing := h.groups[0], map[int][]*raftgroup.Proposal{}
	longestGap, lastBegan := time.Duration(0), h.env.Now()
	for i := range 2000 {
		h.send(target(7), put(fmt.Sprint("\x02c", i), "v"))
		h.env.Advance(step)
		if len(g.proposals) > 0 {
			if i >= 1000 {
				longestGap = max(longestGap, h.env.Now()-lastBegan)
			}
			lastBegan = h.env.Now()
		}
		landing[i+int(flightTime/step)], g.proposals = g.proposals, landing[i]
		if len(g.proposals) > 0 {
			g.apply(t)
		}
	}
	if even := flightTime / flightsMax; longestGap < even || longestGap > 2*even {
		t.Errorf("up to %v passed between two flights, want about %v", longestGap, even)
	}
}
