package authn

// Check keeps a caller from learning or doing anything under a right that it has lost. This file only makes its calls end promptly:
// a watch of quiet keys, or a wait for a lock, has no message before which to check. So it may run after the change has returned.

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// waitingCalls has the calls that want to be told of a lost right.
type waitingCalls struct {
	reviewDue atomic.Bool // a goroutine will begin a review
	reviewing sync.Mutex

	mu    sync.Mutex
	calls map[*waitingCall]struct{}
}

type waitingCall struct {
	caller Caller
	end    func(error)
}

// OnLoss has end called with ErrRightsChanged soon after the caller has lost a right, at most once. end must not block, and may be
// running when stop returns. The call must call stop, once. Until then the caller's token is in use.
func (c Caller) OnLoss(end func(error)) (stop func()) {
	if c.basis == unidentified || c.basis == trusted {
		return func() {}
	}
	w, call := &c.authenticator.waiting, &waitingCall{c, end}
	w.mu.Lock()
	w.calls[call] = struct{}{}
	w.mu.Unlock()
	w.endIfLost(call) // the policy may have changed since Identify
	if c.basis != byToken {
		return func() { w.remove(call) }
	}
	a := c.authenticator
	a.uses.beginCall(c.user.token)
	return func() {
		w.remove(call)
		a.uses.endCall(c.user.token, a.tokenTTL())
	}
}

// remove reports whether the call was there.
func (w *waitingCalls) remove(call *waitingCall) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, found := w.calls[call]
	delete(w.calls, call)
	return found
}

func (w *waitingCalls) endIfLost(call *waitingCall) {
	view, _ := call.caller.authenticator.view()
	if err := call.caller.follow(view); err != nil && w.remove(call) {
		call.end(err)
	}
}

// reviewSoon looks at all calls, on another goroutine. Changes that arrive during a review share the next one.
func (w *waitingCalls) reviewSoon() {
	if w.reviewDue.Swap(true) {
		return
	}
	go func() {
		w.reviewing.Lock()
		defer w.reviewing.Unlock()
		w.reviewDue.Store(false)
		w.mu.Lock()
		calls := slices.Collect(maps.Keys(w.calls))
		w.mu.Unlock()
		for _, call := range calls {
			w.endIfLost(call)
		}
	}()
}
