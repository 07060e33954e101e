package etcdapi

// The ledger bounds the memory of watches, their events, and requests that a stream collects. The budget cannot do that. It
// refuses whoever asks next, but an event has arrived before it is counted, and a watch holds its memory as long as its client
// wants. So the ledger evicts.
//
// Invariant: the open accounts of a node hold at most its limit. Room is made by ending the largest call of the
// connection that holds the most.

import (
	"context"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ledgerBytesMax keeps the node's router within the subscriptions that package feed allows one client.
const ledgerBytesMax = 256 << 20

// errUnread has a code after which etcd's clients resume their watches.
var errUnread = status.Error(codes.Unavailable, "the node has no memory for the unread events of this stream; watch again after the last revision received")

// errRevisionTooLarge is the one refusal after which etcd's clients give up their watches. They would meet it again.
var errRevisionTooLarge = status.Error(codes.ResourceExhausted, "the events of one revision are too large for the node's memory; read the keys again and watch from there, or raise --memory")

// ledger has the accounts of a node. It and they are safe for concurrent use, and never block.
type ledger struct {
	bytesMax int

	mu       sync.Mutex
	bytes    int
	accounts map[*account]struct{} // the open ones
}

// account counts the memory of one call.
type account struct {
	ledger    *ledger
	call      *call
	resumable atomic.Bool // the call gets somewhere, so its client should come back after an eviction

	// Guarded by the ledger's lock:
	bytes int
	err   error // nil while the account is open
}

func newLedger(bytesMax int) *ledger {
	return &ledger{bytesMax: min(bytesMax, ledgerBytesMax), accounts: map[*account]struct{}{}}
}

// open returns an account for the call of ctx, whose method waits. The caller closes it.
func (l *ledger) open(ctx context.Context) *account {
	a := &account{ledger: l, call: ctx.Value(callKey{}).(*call)}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts[a] = struct{}{}
	return a
}

// add counts more bytes, or fewer. It fails if the account is evicted or closed.
func (a *account) add(bytes int) error {
	l := a.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.err == nil {
		a.bytes += bytes
		l.bytes += bytes
	}
	for l.bytes > l.bytesMax {
		l.largestLocked().evictLocked()
	}
	return a.err
}

// watchMeter returns the client.WatchOptions.Meter of one watch. A watch that nearly fills the ledger before its stream has
// delivered anything waits for a revision that will never fit.
func (a *account) watchMeter() func(bytes int) error {
	held, counted := 0, 0
	return func(bytes int) error {
		if held += bytes; held > a.ledger.bytesMax/4*3 && !a.resumable.Load() {
			return errRevisionTooLarge
		}
		bytes, counted = held-counted, held
		return a.add(bytes)
	}
}

func (a *account) held() int {
	a.ledger.mu.Lock()
	defer a.ledger.mu.Unlock()
	return a.bytes
}

func (a *account) release(bytes int) { _ = a.add(-bytes) }

func (a *account) close() {
	a.ledger.mu.Lock()
	defer a.ledger.mu.Unlock()
	a.closeLocked(context.Canceled)
}

func (a *account) evictLocked() {
	cause := rpctypes.ErrGRPCRequestTooManyRequests
	if a.resumable.Load() {
		cause = errUnread
	}
	a.closeLocked(cause)
	go a.call.cancel(cause) // takes long with many watches, and the caller may be the router
}

func (a *account) closeLocked(cause error) {
	if a.err == nil {
		a.err = cause
		a.ledger.bytes -= a.bytes
		delete(a.ledger.accounts, a)
	}
}

func (l *ledger) largestLocked() (largest *account) {
	sums := map[*share]int{}
	for a := range l.accounts { //order-free: sums
		sums[a.call.memory.share] += a.bytes
	}
	most := -1
	for a := range l.accounts { //order-free: any of equals will do
		if sum := sums[a.call.memory.share]; sum > most || sum == most && a.bytes > largest.bytes {
			largest, most = a, sum
		}
	}
	return largest
}

// inbox is a queue whose items count in an account. Any goroutine may put, and one takes.
type inbox[T any] struct {
	account *account
	ready   chan struct{} // has an element if there are items

	mu    sync.Mutex
	items []T
	bytes int
}

func newInbox[T any](a *account) *inbox[T] {
	return &inbox[T]{account: a, ready: make(chan struct{}, 1)}
}

// put never blocks. It drops the item if the account has ended, and with it all later ones.
func (in *inbox[T]) put(item T, bytes int) {
	if in.account.add(bytes) != nil {
		return
	}
	in.mu.Lock()
	in.items, in.bytes = append(in.items, item), in.bytes+bytes
	in.mu.Unlock()
	select {
	case in.ready <- struct{}{}:
	default:
	}
}

// take returns all items, perhaps none. The caller releases their bytes.
func (in *inbox[T]) take() (items []T, bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	items, bytes, in.items, in.bytes = in.items, in.bytes, nil, 0
	return items, bytes
}
