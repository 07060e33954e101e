// Package peers measures how the other nodes answer, and chooses the paths to them.
//
// A node repeats this every placement.ProbeInterval, and passes the probes and answers that arrive to Prober.Receive:
//
//	paths.Update(others, addressOf, prober)
//	prober.Synced(engine.WALSyncs())
//	prober.Probe(others)
//
// The Prober then knows which nodes are silent, which are slow (probe.go), and how far away they are (round_trip.go).
// Paths lets package links reach a silent node through a relay.
package peers
