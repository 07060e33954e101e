// Package incident writes the start and the end of each outage to a node's log. After a restart, that log is the only
// record of what has happened.
//
// The node calls Log.Observe about twice a second with what it knows by itself, and Log.MetaLeader when it learns of a
// leader. The package sends no messages, so it works without a quorum.
//
// A warning marks the start of an outage and gives its cause. An info line marks its end and gives its duration. Both
// have the same "since", by which a reader pairs them. One line covers all nodes or shards that a condition affects, and
// a healthy cluster causes no warning.
//
// WithPeerAddresses adds addresses to the lines that other packages log about peers.
package incident
