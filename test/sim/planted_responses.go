package sim

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// responder returns the function that sends the responses to q.
//
// It plants two bugs of the router from outside. A subscription whose events were refused lives on at its node
// for a while, and the router must ignore what it sends. With FailedAttemptHeard such a response arrives before
// the refusal. With EarlierAttemptHeard it arrives under the ID of the next attempt.
func (s *serverStream) responder(q *shard.Request) func(*shard.Response) {
	var c shard.Command
	early := planted.On(planted.FailedAttemptHeard)
	if !early && !planted.On(planted.EarlierAttemptHeard) || shard.DecodeCommand(q.Command, &c) != nil || c.Kind != shard.KindWatch {
		return s.respond
	}
	subscription := fmt.Sprint(c.Op, c.Start, c.End, c.Watch)
	if late, ok := s.lateResults[subscription]; ok {
		delete(s.lateResults, subscription)
		s.respond(&shard.Response{ID: q.ID, Result: late})
	}
	refused := false
	return func(p *shard.Response) {
		switch {
		case errors.Is(p.Err, shard.ErrBusy):
			if refused = true; !early {
				s.respond(p)
			}
		case !refused || p.Err != nil:
			s.respond(p)
		case early:
			s.respond(p)
			s.respond(&shard.Response{ID: p.ID, Err: shard.ErrBusy})
		default:
			s.lateResults[subscription] = p.Result.Clone()
		}
	}
}
