package router

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// WatchStartWaitMax bounds the wait of a watch from now for its shards, so that one without a majority does not stop a
// program that also uses others. A new leader serves no read before the earlier writes have their outcome, and a slow
// one lets reads wait from the moment when it has the subscription (replica/watch_start.go). So a write can be
// missed only if it is stuck for this long, at a leader that serves reads and that the watch cannot reach meanwhile.
const WatchStartWaitMax = 3 * time.Second

// AwaitClosed calls done once, when all writes of a span up to an allocated revision have been applied or have failed.
// No linearizable read that begins afterwards lacks one of them. A watch from now needs that: it begins after the
// newest revision that was allocated, and the write of such a revision may still be on its way.
//
// The watch cannot tell by itself, because its subscriptions count as closed up to their start. So a second watch
// begins one revision earlier, and asks for progress. It selects no events, or an exclusive one would take its frontier
// past a shard that is behind (watch_merge.go).
//
// done must not block. Its error is one of Router.Watch or Watch.Next, or the cause that cancel was given. The wait has
// no bound while a shard is unavailable.
func (r *Router) AwaitClosed(span shard.Span, revision shard.Revision, done func(error)) (cancel func(cause error)) {
	w, err := r.Watch(WatchOptions{Span: span, After: revision - 1, Flags: shard.WatchNoPuts | shard.WatchNoDeletes})
	if err != nil {
		done(err)
		return func(error) {}
	}
	w.RequestProgress(revision)
	w.Next(func(_ []shard.Event, _ shard.Revision, err error) {
		w.Cancel(ErrClosed)
		done(err)
	})
	return w.Cancel
}
