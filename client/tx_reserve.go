package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// ReserveOnConflict lets a slow function of Transact commit although others keep writing what it reads. After two
// conflicts, Transact reserves the keys and scanned ranges of the last 16 before each attempt. Other writes of these
// keys then wait until the attempt has ended, but at most for 0.8 seconds. Reads never wait.
//
// A reservation needs the permission to write its keys, even if the function only reads them, and cluster version 16.
// Transact goes on without one that it cannot get, and while the function takes longer than a reservation lasts. If it
// then ends with conflicts, its error says why. In a transaction of Begin the call has no effect.
func (tx *Tx) ReserveOnConflict() {
	if !tx.ended.Load() {
		tx.reserves = true
	}
}

const (
	conflictsBeforeReserving = 2 // so that a chance conflict holds up nobody
	reservedKeysMax          = 16
)

// reserver makes the reservations of one Transact. Package replica has the protocol.
type reserver struct {
	conflicts int
	asked     bool          // for reservations, by any attempt
	took      time.Duration // the last call of the function
	wanted    []wantedKeys  // oldest first
	sent      []shard.Command
	heldSince time.Time     // when this attempt got its first reservation; zero: it has none
	heldFor   time.Duration // from then to the conflict, in the last attempt that had one
	obstacle  error         // why the last attempt has lacked a reservation, or nil
}

// wantedKeys are those of a conflict. All are full keys.
type wantedKeys struct {
	key     []byte     // that had changed; it chooses the shard
	scanned shard.Span // that has key; zero if key was read by a get
	denied  error
}

// noteConflict is called when an attempt has failed.
func (r *reserver) noteConflict(tx *Tx, x *conflict) {
	if x.cause != ErrConflict {
		return
	}
	r.conflicts++
	if !r.heldSince.IsZero() {
		r.heldFor = time.Since(r.heldSince)
	}
	if r.asked = r.asked || tx.reserves; !r.asked || x.key == nil {
		return
	}
	var w wantedKeys
	w.key, _ = tx.c.keys.fullKey(x.key) // the cluster has this key
	changed := shard.UserKey(x.key)
	for read := range tx.ranges.finish() {
		if read.Contains(changed) {
			w.scanned, _ = tx.c.keys.span(read.Start[1:], read.End[1:]) // the commit has checked it
		}
	}
	if i := slices.IndexFunc(r.wanted, func(old wantedKeys) bool { return bytes.Equal(old.key, w.key) }); i >= 0 {
		r.wanted[i].scanned = w.scanned
		return
	}
	r.wanted = append(r.wanted[max(0, len(r.wanted)+1-reservedKeysMax):], w)
}

// reserve is called just before an attempt begins.
func (r *reserver) reserve(next *Tx) {
	c := next.c
	r.heldSince = time.Time{}
	switch {
	case !r.asked || r.conflicts < conflictsBeforeReserving:
		return
	case !c.router.RequestVersion(clusterversion.V16):
		r.obstacle = errors.New("that needs cluster version 16; upgrade all nodes, then run `kiloraft upgrade finalize`")
		return
	case r.took >= shard.ReservationTimeMax:
		r.obstacle = fmt.Errorf("the function takes %v, and a reservation lasts only %v; make the function shorter",
			r.took.Round(time.Millisecond), shard.ReservationTimeMax)
		return
	}
	var obstacle error
	id := shard.ReservationID(rand.Uint64())
	for i := range r.wanted {
		if err := r.request(next, &r.wanted[i], id); err != nil {
			obstacle = err
		} else if r.heldSince.IsZero() {
			r.heldSince = time.Now()
		}
	}
	if next.ctx.Err() == nil {
		r.obstacle = obstacle
	}
	if r.holds() { // a handover is older than the reservation (contenders.go)
		next.snapshot, next.handovers, next.reads, next.cachedBytes = 0, 0, nil, 0
	}
}

var errNotReserved = errors.New("the shard has too many reservations, or another transaction holds the key")

func (r *reserver) request(next *Tx, w *wantedKeys, id shard.ReservationID) error {
	if w.denied != nil {
		return w.denied
	}
	cmd := shard.Command{Kind: shard.KindReserve, Key: w.key, Start: w.scanned.Start, End: w.scanned.End,
		Age: next.age, Reservation: id}
	res, err := next.c.do(next.ctx, newCall(), &cmd, &router.Options{})
	if errors.Is(err, ErrDenied) {
		w.denied = err // each refusal is a line of the audit log
		return err
	}
	r.sent = append(r.sent, cmd) // also after an error, because only the answer may be lost
	if err == nil && !res.Found {
		return errNotReserved
	}
	return err
}

func (r *reserver) holds() bool { return len(r.sent) > 0 }

// release ends the reservations of an attempt. It waits for that while ctx lasts, because the program may exit next. A
// failure only makes other writes wait until the reservation lapses.
func (r *reserver) release(ctx context.Context, c *Client) {
	if !r.holds() {
		return
	}
	sent, answered := r.sent, make(chan struct{}, len(r.sent))
	r.sent = nil
	for _, cmd := range sent {
		cmd.Cancel = true
		c.router.DoWith(cmd, router.Options{Timeout: shard.ReservationTimeMax},
			func(shard.Result, error) { answered <- struct{}{} })
	}
	for range sent {
		select {
		case <-answered:
		case <-ctx.Done():
			return
		}
	}
}

// advise adds to the error of a Transact that has ended with conflicts what would let it commit.
func (r *reserver) advise(err error) error {
	failed, ok := err.(*OpError)
	switch {
	case !ok || r.conflicts <= conflictsBeforeReserving:
		return err
	case !r.asked:
		err = fmt.Errorf("%w; to make other writers of the key wait, call Tx.ReserveOnConflict", failed.Err)
	case r.obstacle != nil:
		err = fmt.Errorf("%w; Tx.ReserveOnConflict could not reserve a key: %v", failed.Err, r.obstacle)
	case r.heldFor >= shard.ReservationTimeMax:
		err = fmt.Errorf("%w; the function and its commit take %v, and a reservation lasts only %v; make the function shorter",
			failed.Err, r.heldFor.Round(time.Millisecond), shard.ReservationTimeMax)
	default:
		return err
	}
	return &OpError{Op: failed.Op, Key: failed.Key, Err: err}
}
