package server

import (
	"time"

	"github.com/kiloraft/kiloraft/rpc/calls"
)

// memberSlowCall is etcd's default of --warning-unary-request-duration.
const memberSlowCall = 300 * time.Millisecond

// newCallRecorder lets only a member log keys, and only at the debug level. The log of `kiloraft start` has none.
func (s *server) newCallRecorder() *calls.Recorder {
	member := s.cfg.Member
	slow := func() time.Duration {
		switch setting, set := s.node.SlowRequests(); {
		case member != nil && member.SlowCall > 0:
			return member.SlowCall
		case member != nil && !set:
			return memberSlowCall
		default:
			return setting
		}
	}
	return calls.NewRecorder(calls.Config{Log: s.log, Slow: slow, DebugKeys: member != nil, Spans: s.spans})
}
