// Package calls records each call of a client where it enters a node. A shard cannot do that: it knows no caller, sees
// a list as quick pages, and a thousand equal watches as one.
//
//	var r calls.Record
//	r.Begin(recorder, "KV/Range", calls.Unary)
//	r.Identified(caller)
//	r.Received(calls.Request{Key: key, Access: auth.Read, Calls: 1, Bytes: size})
//	r.Waited(calls.Throttle, began)
//	r.Sending(calls.Response{Bytes: size})
//	r.End(ctx, code)
//
// One record (record.go) serves four purposes:
//
//	line.go       a line in the log, if the call was slow or the level is debug
//	              a span with the same fields, if its trace is sampled
//	table.go      sums by caller, method and prefix, which window.go keeps for an hour
//	              fold.go merges the prefixes that contain an ID
//	recorder.go   the latencies that clients see
//
// Package rpc records the calls of gRPC and JSON, and native.go those of Kiloraft's own client.
//
// # Invariants
//
// A record has no value, password or token. Keys and names are cut and escaped before they leave the package.
//
// The sums of a table are those of all its calls. A full table drops no call, but merges rows: first it gives up their
// prefix, and then their caller.
//
// Memory does not grow with the number of callers or prefixes. A row takes about 300 bytes. There are 2,048 for each of
// at most 16 stripes, 6,000 for the last minute, and 3,000 for the last hour. That is about 13 MiB in total.
// Each past minute keeps 48 rows, chosen from the largest by each measure (window.go).
//
// A call that is not logged takes only the lock of one stripe, and allocates nothing if that has its row.
package calls
