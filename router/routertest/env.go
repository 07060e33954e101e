package routertest

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
)

// Env is an environment whose steps run on the caller's goroutine, in order of their time, then of
// submission. One seed gives one run. A test drives it with Run(d, stop) and Advance(d).
type Env struct{ *envtest.Env }

// NewEnv returns an environment whose clock shows one hour. seed determines its random numbers.
func NewEnv(seed uint64) *Env {
	e := &Env{envtest.New(seed)}
	e.Jump(time.Hour)
	return e
}
