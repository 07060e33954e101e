// Package linkprobe names the datagrams with which nodes probe their links. Package node sends them, and package
// raftgroup lets them overtake raft messages: a link that is full is neither broken nor a sign of a slow node.
// Backlog finds the one link that is thinner than the others.
package linkprobe

// The first byte of a datagram is its kind. node/datagram.go lists the other kinds.
const (
	KindProbe  byte = 16
	KindAnswer byte = 17
)

// IsDatagram reports whether a kind of datagram is that of a probe or an answer.
func IsDatagram(kind byte) bool { return kind == KindProbe || kind == KindAnswer }
