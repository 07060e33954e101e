package admin

import (
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// unavailableRouter fails every command, and notes its timeout.
type unavailableRouter struct {
	Router
	timeout time.Duration
}

func (r *unavailableRouter) Do(_ shard.Command, timeout time.Duration, done func(shard.Result, error)) func() {
	r.timeout = timeout
	done(shard.Result{}, shard.ErrUnavailable)
	return func() {}
}

func TestCommandsOutlastALongElectionTimeout(t *testing.T) {
	wants := map[time.Duration]time.Duration{0: 10 * time.Second, 20 * time.Second: 48 * time.Second}
	for election, want := range wants {
		r := &unavailableRouter{}
		s := &Service{cfg: Config{Router: r, ElectionTimeout: retry.ElectionTimeout(election)}}
		if _, err := s.AdvanceRevision(t.Context(), &pb.AdvanceRevisionRequest{}); err == nil || r.timeout != want {
			t.Errorf("an election timeout of %v: %v after %v, want %v", election, err, r.timeout, want)
		}
	}
}
