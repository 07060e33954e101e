// Command registry is a registry of services with a watch, on a store inside the process.
//
//	go run ./docs/examples/registry
//
// An instance puts its address under services/SERVICE/INSTANCE, attached to its session. So the key goes when the
// instance leaves, and a few seconds after it has died. A consumer scans a service's keys once, and watches them from
// the revision of that scan, so it misses no change.
package main
