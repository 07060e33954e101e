// Package env is the interface between Kiloraft and its environment: time, randomness and
// execution. Networks and disks have interfaces of their own (raftgroup.Transport,
// router.Dialer, vfs.FS).
//
//	queue := e.NewQueue("checks")
//	queue.Submit(func() { ... })                       // a step
//	timer := e.AfterFunc(time.Second, queue, timedOut) // another one, later
//
// Code up to package node consists of steps. A step is a function that runs and returns.
// It takes short locks, but never waits for another goroutine, a timer or the network. It
// reports by a callback, or by submitting another step.
//
// In production, package internal/env/prod runs steps on goroutines. In the simulation
// (test/sim) one seeded event loop runs all steps of a whole cluster on one goroutine, so that
// a run can be repeated from its seed.
//
// A test (test/kit/lint) keeps the rule: it forbids the go statement, select, time.Now,
// math/rand, net and os in packages that consist of steps.
package env
