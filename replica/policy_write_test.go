package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// recheckedCaller is a user whose node has the policy with a sequence number.
type recheckedCaller struct {
	testCaller
	sequence uint64
	refusal  error // of that policy
}

func (c *recheckedCaller) Recheck() (uint64, error) { return c.sequence, c.refusal }

// The leader hears of policy 6 with the revision of a write, whose user was checked under policy 5.
func TestWriteWaitsForThePolicyThatItsLeaderHasHeardOf(t *testing.T) {
	for name, c := range map[string]struct {
		sequence      uint64
		refusal, want error
	}{
		"the user keeps the right": {sequence: 6},
		"the user is revoked":      {6, errors.New("revoked"), shard.ErrDropped},
		"the policy never arrives": {5, nil, shard.ErrDropped},
	} {
		t.Run(name, func(t *testing.T) {
			h, _, g := newTestShard(t)
			user := &recheckedCaller{testCaller: testCaller{rights: auth.Unrestricted}, sequence: 5}
			st, err := h.store.OpenUserStream(1, 1, user)
			if err != nil {
				t.Fatal(err)
			}
			h.revisions.held = true
			a := st.send(t, target(7), put("\x02k", "v"))
			h.store.cfg.HeardPolicy.Raise(6)
			h.revisions.held = false
			h.revisions.release(t)
			h.env.Advance(100 * time.Millisecond)
			if g.apply(t) != 0 {
				t.Fatal("the write is proposed before the node has the policy")
			}
			a.pending(t)

			user.sequence, user.refusal = c.sequence, c.refusal
			h.env.Advance(policyWaitsMax * policyBackoff.Max)
			g.applyAll(t)
			if got := a.response(t).Err; got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
			if written := h.read(g, get("\x02k")).Result.Found; written != (c.want == nil) {
				t.Errorf("written: %t", written)
			}
			h.checkIdle()
		})
	}
}
