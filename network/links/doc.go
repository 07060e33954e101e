// Package links routes a node's connections around a broken link to another node.
//
// Raft needs only a connected majority for each shard. But a node also sends requests to the leaders of all shards, and each
// leader needs revisions from the meta shard's. So one link that stays broken would stop writes that no election brings back.
// A node that does not reach another one therefore connects through a third, which relays the bytes (api.RelayMethod).
// A Chooser picks the Path to each peer, and a Dialer makes all connections to the peer on it.
//
// # Leaving a path
//
// A peer is silent if it has answered no probe for one interval. That has many causes, and only one is mended by another path:
//
//	the link is cut, or loses packets    a relay reaches the peer, and the present path does not
//	the peer is dead or cut off          no path answers
//	the peer is paused or slow           all paths answer, at about the same time
//	a firewall has forgotten the flows   the present path answers, but only on new connections
//
// A trial tells them apart (trial.go). It asks the peer on the present path and on a few others at once, each time on a new
// connection. The present path loses if another one answers clearly earlier. It is left after two lost trials in a row: a peer
// that opens its port during a trial refuses one connection and accepts the next. If the present path wins twice and the peer
// stays silent, its connections are made anew. A link that flaps wins some trials and loses others; see flap.go.
//
// Relays are peers that answer on a direct path, and they dial directly, so a path has one relay at most.
//
// # Large packets
//
// A link with a wrong MTU passes handshakes and probes, and stalls each connection at its first full packet. So every
// question and its answer have QuestionBytes. Probes notice a stall only on their own connection. But the user of any
// other one dials again, to replace it or to check the peer. So a dial is followed by one question on the present path,
// and by a trial if that fails. An idle link costs nothing.
//
// Probes stay small. If no path carries large packets, large probes would stall connections that still work.
//
// # Returning
//
// The direct path is tried once a second, and taken again when it has answered for 10 s. Every change of a path ends the
// connections to the peer, and the snapshots on them. So that time doubles while changes follow each other closely.
// While no peer answers on any path, that time and the pause between trials go back to their minimum.
//
// # The budget
//
// A question costs a handshake. On overloaded machines questions make peers late, and late peers cause trials. So all
// questions of a node share ten connections a second (budget.go). Links that have just failed go first, and a part of
// the budget is reserved for them. Peers that are down and links that are relayed take turns with the rest. A small
// cluster does not exhaust the budget. A wide one spares the peers that a trial has found to be merely late (late.go).
//
// The exceptions need evidence that the cause is a link: if a relay answers promptly and wins, it is tried at once
// for the other silent peers of that locality, and the loser's probation goes on, for one link at a time.
//
// # Safety
//
// TLS and handshakes are between the two nodes, on every path. A change of path is a lost connection, and a relay is a longer
// delay. No promise depends on either.
package links
