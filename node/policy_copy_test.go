package node

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/env/prod"
)

// The protocol needs a cluster. Its tests are in test/sim/policy_test.go.

// BenchmarkPolicyView measures what every check of a caller begins with. A lease costs a look at the clock.
func BenchmarkPolicyView(b *testing.B) {
	e := prod.New()
	defer e.Close()
	for name, expires := range map[string]time.Duration{"off": never, "on": e.Now() + time.Hour} {
		b.Run(name, func(b *testing.B) {
			c := &PolicyCopy{latest: e.UpperBound}
			c.held.Store(&heldPolicy{view: auth.NewView(&auth.Policy{}), expires: expires})
			for b.Loop() {
				if _, valid := c.View(); !valid {
					b.Fatal("the copy is stale")
				}
			}
		})
	}
}
