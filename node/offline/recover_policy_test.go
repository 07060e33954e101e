package offline

import (
	"testing"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/storage"
)

// A store that has lost writes may have confirmed that authentication is on, and forgotten it.
func TestAcceptedLossKeepsOnlyACopyThatExpires(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		policy := &auth.Policy{Users: []auth.User{{Name: auth.Root, Roles: []string{auth.Root}}}}
		if enabled {
			policy.Enabled, policy.TokenKey = true, make([]byte, auth.TokenKeyBytes)
		}
		encoded, err := policy.Encode()
		if err != nil {
			t.Fatal(err)
		}
		const firstWrite = "\x01\x01\x01writerID\x00" // format, sequence, writers, flags
		e, _ := openTestStore(t)
		b := e.NewBatch()
		b.PutPolicyCopy(append([]byte(firstWrite), encoded...))
		waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })

		waitDurable(t, func(done func()) error { return AcceptLoss(e, func(storage.Identity) { done() }) })
		if _, kept, err := e.PolicyCopy(); kept != enabled || err != nil {
			t.Errorf("authentication is on: %v; the copy is kept: %v, %v", enabled, kept, err)
		}
	}
}
