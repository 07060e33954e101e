// Package ownwrites remembers the writes that a node has acknowledged, so that its clients read their own writes.
//
// A member of etcd acknowledges a write after it has applied it. A node of Kiloraft does so when the leader has, and
// its own replica may get the write later, or never. So a serializable read that cannot reach the leaders is served
// only if Log.Covers allows it.
//
// One revision for the whole node would be safe. But a node that is cut off under load has always just acknowledged
// something, and would then serve no key at all.
package ownwrites
