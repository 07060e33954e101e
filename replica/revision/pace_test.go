package revision

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// Busy nodes send their next request as soon as they have an answer. A few are served at once. Many share the oracle's
// rate evenly, and wait for no more than one interval per node.
func TestOracleServesABoundedRate(t *testing.T) {
	const roundTrip, duration = 200 * time.Microsecond, 200 * time.Millisecond
	for _, nodes := range []int{2, 5, 9, 100, 1000} {
		e := routertest.NewEnv(1)
		served, sentAt, longest := make([]int, nodes), make([]time.Duration, nodes), time.Duration(0)
		p := &pacer{env: e, queue: e.NewQueue("")}
		send := func(node shard.NodeID) {
			sentAt[node] = e.Now()
			p.submit(remoteRequest{source: node})
		}
		p.serve = func(q remoteRequest) {
			served[q.source]++
			longest = max(longest, e.Now()-sentAt[q.source])
			e.After(roundTrip, func() { send(q.source) })
		}
		for node := range shard.NodeID(nodes) {
			send(node)
		}
		e.Advance(duration)
		share, waitMax := int((duration+paceBurst)/paceInterval)/nodes, time.Duration(nodes+1)*paceInterval
		if unpaced := int(duration / roundTrip); unpaced <= share {
			share, waitMax = unpaced, 0
		}
		for node, n := range served {
			if n < share*98/100-1 || n > share+2 {
				t.Fatalf("%d nodes: node %d was served %d times, want %d", nodes, node, n, share)
			}
		}
		if longest > waitMax {
			t.Errorf("%d nodes: a request was held for %v", nodes, longest)
		}
	}
}

func TestPacerHoldsOneRequestOfANode(t *testing.T) {
	e := routertest.NewEnv(1)
	var last remoteRequest
	p := &pacer{env: e, queue: e.NewQueue(""), serve: func(q remoteRequest) { last = q }}
	for number := range uint64(10_000) {
		p.submit(remoteRequest{source: 1, number: number})
	}
	if len(p.held) != 1 {
		t.Errorf("%d requests are held", len(p.held))
	}
	if e.Advance(time.Millisecond); last.number != 9999 || e.Pending() != 0 {
		t.Errorf("the last served request is %d; %d timers", last.number, e.Pending())
	}
}
