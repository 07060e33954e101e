package router

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A round of questions costs two frames for each node, and a closing of each shard. Rounds that followed each other at
// once would keep all nodes of a wide cluster busy for one watch. So a pause follows the beginning of a round, and
// grows with its cost. The events that arrive meanwhile share the next round. These do not wait for the pause:
//
//   - A lone event, because the last pause has ended by then.
//   - A request for progress.
//   - A subscription that cannot go on before its events are delivered. The pause would bound the watch's throughput.
//   - A question of the current round that could not be asked earlier, or has to be repeated.
type rounds struct {
	asked     shard.Revision // by the current round
	nextAsk   time.Duration  // with WatchOptions.AskInterval
	pauseEnds time.Duration
}

const (
	// Only the nodes and shards beyond these numbers add to the pause.
	promptNodesMax  = 9
	promptShardsMax = 256

	askPausePerNode  = 3 * time.Millisecond
	askPausePerShard = 10 * time.Microsecond
	askPauseMax      = 100 * time.Millisecond
)

// askPause returns the pause of a watch. It is in whole ticks, because no timer is shorter.
func askPause(nodes, shards int) time.Duration {
	forNodes := time.Duration(max(nodes-promptNodesMax, 0)) * askPausePerNode
	forShards := time.Duration(max(shards-promptShardsMax, 0)) * askPausePerShard
	return min(forNodes+forShards, askPauseMax).Truncate(tick)
}

// ask begins a round if one is due, and asks those that have not closed the revision of the current one.
func (w *Watch) ask() {
	if w.asked < w.wanted && (w.owesProgress() || !w.waitsUntil(w.nextRound())) {
		w.rounds = rounds{
			asked:     w.wanted,
			nextAsk:   w.router.now + w.options.AskInterval,
			pauseEnds: w.router.now + askPause(len(w.bundles), len(w.subscriptions)),
		}
	}
	if w.asked <= w.frontier {
		return
	}
	for _, b := range w.bundles {
		b.ask(w.asked)
	}
	for _, s := range w.loose {
		s.ask(w.asked)
	}
}

// vouchFor spares a node the roll call that a question for progress would need. A busy node has usually had one, so
// the questions for events send no voucher.
func (w *Watch) vouchFor(conn *connection) {
	if vouch := w.router.cfg.Vouch; vouch != nil && w.owesProgress() && conn.vouched < w.asked {
		conn.vouched = w.asked
		vouch(conn.node.id)
	}
}

// nextRound returns the earliest time of the next round.
func (w *Watch) nextRound() time.Duration {
	if w.pauseEnds <= w.nextAsk || slices.ContainsFunc(w.loose, (*subscription).needsRound) {
		return w.nextAsk
	}
	return w.pauseEnds
}

// needsRound reports whether the subscription has no credit, and holds events that the current round will not release.
func (s *subscription) needsRound() bool {
	return s.credit <= 0 && len(s.events) > 0 && s.events[len(s.events)-1].Revision > s.watch.asked
}
