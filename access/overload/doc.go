// Package overload decides which requests run first, and how many run at once, when a node has more work than it can
// do. Shards use it in package replica, the etcd API in package admission, and the Go client in package router.
// docs/internals/queues.md lists every queue on a request's path.
//
// # The simple case
//
// Requests run in the order of arrival, and nothing but memory limits their number.
//
// # What breaks
//
// If requests arrive faster than they complete, the wait grows until it exceeds the callers' deadlines. From then on
// the node works only for callers that have left. A client that sends one request per second waits as long as the
// client that has caused the backlog.
//
// # The rules
//
//   - A [Queue] gives each caller an equal share of the work, and drops the requests of callers that have left. While
//     callers are giving up, it prefers the requests that can still complete in time.
//   - A [Window] limits the requests in progress, so that the others wait in a Queue before anything is spent on them.
//   - A window shrinks only while the node's [Monitor] has evidence of congestion, which is a wait for a CPU or a disk
//     that is serving other requests. Latency alone is no evidence. Requests are also slow during a failover, between
//     distant nodes and on a shard without a quorum, and a smaller window would not help there.
//   - The time that a request should take includes its round trips and its syncs, which it needs at any load.
//
// [Monitor.Unlimited] turns the windows off, except for a bound that protects memory.
//
// Work is measured in keys; see [Cost].
package overload
