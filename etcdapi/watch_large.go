package etcdapi

// The revision of a large delete may not fit into the buffer of a watch. Its watcher then delivers fragments
// (client.WatchOptions.Fragments):
//
//   - A watch with "fragment" sends each at once. etcd's clients join fragments without looking at their watch's ID, so the stream sends
//     nothing else until the last one.
//   - Any other watch needs the revision in one response. A goroutine joins the fragments in their encoded form, which for a delete is
//     a fifth of the decoded one. The stream goes on meanwhile. If the response would exceed its bound, the watch is cancelled as compacted
//     above that revision, and its client reads the keys again.
//
// Several responses without "fragment" would have no bound. But a client that loses its stream between two of them resumes after
// their revision, and never learns that it has missed events.
//
// Joined fragments count like the answer of a call (rpc.CollectAnswer), and pass their memory to their response. The budget of watches evicts its largest stream, which would
// always be the one that is nearest to its end. For the same reason a node joins one large revision at a time.

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// modestJoinedBytes may be joined beside other revisions.
const modestJoinedBytes = 256 << 10

// errNoRoomToJoin has a code after which etcd's clients resume their watches.
var errNoRoomToJoin = status.Error(codes.Unavailable, "the node has no memory for the events of a large revision at the moment; watch again after the last revision received")

// tooLargeError ends a watch without "fragment" that meets a revision whose response would exceed bytesMax.
type tooLargeError struct {
	revision client.Revision
	bytesMax int
}

func (e *tooLargeError) Error() string {
	return fmt.Sprintf("the events of revision %d have more than %d bytes, the limit of one response; "+
		"watch with the option fragment", e.revision, e.bytesMax)
}

// joinedEvents is the beginning of a revision, as fields of a WatchResponse.
type joinedEvents struct {
	chunks [][]byte
	bytes  int
	memory *admission.Reservation // nil if nothing was joined
	close  func()                 // of memory
}

// endsInFragment reports whether the next delivery continues the last revision of this one.
func (d *delivery) endsInFragment() bool {
	return len(d.events) > 0 && d.events[len(d.events)-1].Revision > d.closed
}

// await waits for the next delivery of a watch. The caller releases its bytes.
func (s *watchStream) await(w *watch) delivery {
	arrived := make(chan delivery, 1)
	w.next(func(list eventList, closed client.Revision, err error) {
		arrived <- s.newDelivery(w, list, closed, err)
	})
	select {
	case d := <-arrived:
		if err := s.memory.Reserve(d.bytes); err != nil {
			return delivery{watch: w, err: err}
		}
		return d
	case <-s.ctx.Done():
		return delivery{watch: w, err: context.Cause(s.ctx)}
	}
}

// join collects a revision, beginning with the fragment that d consists of. It gives the stream the delivery that closes the revision,
// with the earlier fragments in its field joined. It runs beside the stream's goroutine.
func (s *watchStream) join(d delivery) {
	memory := new(s.connection.NewReservation())
	stop := context.AfterFunc(s.ctx, memory.Close)
	joined := joinedEvents{memory: memory, close: func() { stop(); memory.Close() }}
	w, revision, hasSlot := d.watch, d.events[0].Revision, false
	for d.err == nil && d.closed < revision {
		if !hasSlot && joined.bytes+d.bytes > modestJoinedBytes {
			hasSlot = s.awaitJoinSlot(d.bytes)
		}
		err := s.addFragment(&joined, d, hasSlot)
		s.memory.Release(d.bytes)
		if d = (delivery{watch: w, err: err}); err == nil {
			d = s.await(w)
		}
	}
	if d.err == nil { // the rest of the response
		d.err = s.reserveJoined(&joined, revision, d.bytes+rpc.QueuedBytes+watchRequestBytes, hasSlot)
	}
	if hasSlot {
		<-s.joinSlot
	}
	d.joined = joined
	s.memory.Release(d.bytes) // the queue reserves them again
	s.deliveries.Put(d, d.bytes)
}

// awaitJoinSlot takes joinSlot, unless the stream ends. It then waits like a response of some bytes, so that joined
// responses do not fill the budget faster than they are read.
func (s *watchStream) awaitJoinSlot(bytes int) (hasSlot bool) {
	select {
	case s.joinSlot <- struct{}{}:
	case <-s.ctx.Done():
		return false
	}
	room := s.connection.NewReservation()
	defer room.Close()
	_ = room.AwaitSend(s.ctx, nil, func() (int, error) { return bytes, nil }) // fails only if the stream ends
	return true
}

func (s *watchStream) addFragment(joined *joinedEvents, d delivery, hasSlot bool) error {
	fragment := eventsResponse{list: d.eventList, compacted: d.watch.compacted}
	size := fragment.TailSize()
	if err := s.reserveJoined(joined, d.events[0].Revision, size, hasSlot); err != nil {
		return err
	}
	joined.chunks, joined.bytes = append(joined.chunks, fragment.AppendTail(make([]byte, 0, size))), joined.bytes+size
	return nil
}

// reserveJoined adds bytes to a response. Only the holder of joinSlot takes the slot for a large answer, or each could wait
// for the other's. It keeps what it has while it waits.
func (s *watchStream) reserveJoined(joined *joinedEvents, revision client.Revision, bytes int, hasSlot bool) error {
	err := joined.memory.Reserve(bytes)
	if err != nil && hasSlot && joined.memory.AwaitSlot(s.ctx) == nil {
		err = joined.memory.Reserve(bytes)
	}
	switch {
	case err == admission.ErrAnswerTooLarge:
		return &tooLargeError{revision: revision, bytesMax: joined.bytes}
	case err != nil:
		return errNoRoomToJoin
	}
	joined.memory.ExpectProgress(func() { s.memory.Cancel(errNoRoomToJoin) })
	return nil
}
