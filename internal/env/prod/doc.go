// Package prod implements internal/env with goroutines, the machine's monotonic clock, its
// timers and its random numbers.
//
//	e := prod.New()
//	defer e.Close()
//	queue := e.NewQueue("name")
//
// Only package server and the blocking facade of the client library import it. All other
// packages take an env.Env, also node, because the simulation runs it too.
//
// There is one Env per process or client. Its queues are made at start. Close is called at
// the end, from a goroutine that belongs to none of them. A step that panics ends the process,
// because it may leave state half changed.
//
// The package never waits on behalf of a step, discards no step before Close, and bounds no
// queue: the callers of Submit do.
package prod
