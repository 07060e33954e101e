package router

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// bundle is the subscriptions of a watch for which one node answers together (shard.KindWatchControl). It belongs to the turn.
//
// The node decides who is a member, and says so in each response of a subscription. The others are loose: they are behind, on
// their way, or on a node without bundles. A loose subscription has its own questions.
//
// Invariant: every member is closed up to the bundle's revision. A member leaves before the response that follows its error is
// read, so no answer counts for a subscription that the node has ended.
type bundle struct {
	watch   *Watch
	conn    *connection
	members int
	closed  shard.Revision
	asking  bool // a question has no answer
}

// join makes a loose subscription a member of its watch's bundle on a connection.
func (s *subscription) join(conn *connection) {
	w := s.watch
	b := conn.bundles[w.number]
	if b == nil {
		b = &bundle{watch: w, conn: conn, closed: shard.MaxRevision}
		conn.bundles[w.number], w.bundles = b, append(w.bundles, b)
	}
	b.members++
	s.bundle, b.closed = b, min(b.closed, s.closed)
	s.leaveLoose()
}

// leaveLoose removes a subscription from its watch's list of loose ones.
func (s *subscription) leaveLoose() {
	w := s.watch
	last := len(w.loose) - 1
	moved := w.loose[last]
	w.loose[s.looseIndex], moved.looseIndex = moved, s.looseIndex
	w.loose = w.loose[:last]
}

// leave makes a subscription loose, unless it is.
func (s *subscription) leave() {
	w, b := s.watch, s.bundle
	if b == nil {
		return
	}
	s.bundle, s.closed, s.asked = nil, max(s.closed, b.closed), 0
	s.looseIndex, w.loose = len(w.loose), append(w.loose, s)
	if b.members--; b.members == 0 {
		delete(b.conn.bundles, w.number)
		w.bundles = slices.DeleteFunc(w.bundles, func(other *bundle) bool { return other == b })
	}
}

// ask asks the next question when the last one is answered.
func (b *bundle) ask(wanted shard.Revision) {
	if !b.asking && b.closed < wanted {
		b.asking = true
		b.watch.vouchFor(b.conn)
		b.conn.sendControl(watchControl{watch: b.watch.number, closeUpTo: wanted})
	}
}

// bundleAnswered takes a node's answer for a bundle, which may have ended.
func (conn *connection) bundleAnswered(res *shard.Result) {
	if b := conn.bundles[res.Count]; b != nil {
		b.asking, b.closed = false, max(b.closed, res.Revision)
		b.watch.serveLater()
	}
}
