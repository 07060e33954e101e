// Package hosttest stands in for a raftgroup.Host in tests of transports. It records what a transport
// delivers (Recorder), and yields snapshots to send (Source).
package hosttest
