// Command jobqueue is a queue of jobs whose workers die, on a store inside the process.
//
//	go run ./docs/examples/jobqueue
//
// A worker claims a job with a key that is attached to its session. If it dies, the lease expires, the claim goes with
// it, and another worker takes the job. A result is written only while the claim stands. So a job may be begun several
// times, but is finished once.
//
//	queue/jobs/NAME    the input of an unfinished job; no name is used twice
//	queue/claims/NAME  the worker that has it
//	results/NAME       the output
package main
