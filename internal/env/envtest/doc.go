// Package envtest implements env.Env for unit tests. No step runs and no time passes until the
// test asks for it, so one seed gives one run.
//
//	e := envtest.New(1)
//	x := NewThing(Config{Env: e})
//	e.Drain()                  // runs the queued steps, but no timer
//	e.Advance(time.Second)     // runs the steps and timers of the next second
//	e.Run(time.Minute, x.Done) // runs them until a condition holds
//
// A test that needs real threads uses internal/env/prod. The simulation of whole clusters
// (test/sim) has an environment of its own.
package envtest
