// Package redact takes keys out of the messages that describe a cluster.
//
//	filter := redact.NewFilter(rights, request) // nil if the caller may read all keys
//	response = filter.Message(response)         // filter.go
//	err = filter.Error(err)                     // text.go
//
// A node does this for users who have a privilege and not the role root. `kiloraft debug bundle` has a stricter rule of
// its own, with the same classes of fields (fields.go).
//
// # Invariants
//
//   - A field of bytes or text is hidden unless fields.go lists it. So a new field is hidden until somebody decides.
//   - A key stays only if the caller may read it, or if it is a boundary that the request has named.
//   - A label depends only on the caller's permissions and on the order of the boundaries in the response. So a caller
//     who can get a key of its choice into a response learns nothing about the other keys from their labels.
//   - Labels and keys that stay keep their order, so spans still fit together and contain the keys that they did.
//   - Texts name keys only by shard.QuoteKey, or in a command between backticks. A test checks the packages that
//     write them.
//
// Counts and sizes stay, and boundaries are no secret from a native client, which routes by them.
// docs/operating/privileges.md says what a user can infer from that.
package redact
