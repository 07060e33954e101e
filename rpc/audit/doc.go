// Package audit writes a node's audit log: who changed the policy, the cluster or its settings, and who was refused. Each event is
// one line of JSON.
//
//	log.Record(ctx, audit.Event{Kind: audit.Change, Action: method, User: user, Request: request, Err: err})
//	log.Record(ctx, audit.Event{Kind: audit.Refusal, Action: method, User: user, Err: err})
//
// A node without an audit log has the Log of InNodeLog, and a nil *Log records nothing.
//
// # Invariants
//
//   - No line has a key's value, a password, a hash or a token. Only the fields that about.go lists are taken from a request.
//   - Text from callers is escaped and cut, so a line is one JSON object of bounded size.
//   - Recording a refusal never waits for the disk. Refusals are limited per caller and in all, and the log says how many it omits.
//   - A change is in the file, or else in the node's log with an error. A metric counts the latter.
//   - Only later changes displace a change: rotation keeps the changes of the file that it drops (file.go).
package audit
