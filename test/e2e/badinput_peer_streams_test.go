package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// peerHandshake encodes the first frame of a stream between nodes. It does not use package
// transport, which cannot encode an invalid one.
func peerHandshake(cluster shard.ClusterID, node, incarnation, process, target uint64) []byte {
	const noAddress, version = 0, uint64(clusterversion.Newest)
	return codec.AppendUvarints(append([]byte{1, 5}, cluster[:]...), node, incarnation, process, target, noAddress, version, version, version)
}

// asNode connects as another node does to send raft messages, and sends frames. It returns the
// answers until the server ends the connection or, if atOnce, the first one.
func (s *server) asNode(atOnce bool, frames ...[]byte) (answers [][]byte, err error) {
	conn, err := net.DialTimeout("tcp", s.Nodes[0].Address, 5*time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return nil, err
	}
	_, err = io.WriteString(conn, api.PeerProtocol+"\n")
	for _, f := range frames {
		if err == nil { // else the server has ended the connection, and its answer says why
			_, err = conn.Write(api.SealFrame(append(make([]byte, api.FrameHeaderBytes), f...)))
		}
	}
	r := api.NewFrameReader(conn)
	for {
		answer, err := r.Next(4 << 10)
		if isTimeout(err) {
			return answers, err
		}
		if err != nil {
			return answers, nil
		}
		if answers = append(answers, bytes.Clone(answer)); atOnce {
			return answers, nil
		}
	}
}

// wantRefusal returns an error unless the last answer is a refusal with the reason, a
// transport.Reason.
func wantRefusal(answers [][]byte, reason byte) error {
	if len(answers) > 0 {
		if b := answers[len(answers)-1]; len(b) > 3 && b[0] == 3 && b[2] == reason {
			return nil
		}
	}
	return fmt.Errorf("answered with %q, want reason %d", answers, reason)
}

// newNodeHandshake returns a valid handshake of a node that does not exist.
func (s *server) newNodeHandshake() []byte {
	s.lastNode++
	return peerHandshake(s.clusterID, s.lastNode, 1, 1, 1)
}

// badPeerStreams returns handshakes and raft messages that a node must refuse from another one.
func badPeerStreams() (cases []badInput) {
	// refusal sends each handshake on a new connection, one after the other. The last one must be
	// refused with reason.
	refusal := func(name string, reason byte, handshakes ...func(s *server) []byte) {
		cases = append(cases, badInput{name, func(s *server) error {
			for i, h := range handshakes {
				answers, err := s.asNode(true, h(s))
				switch last := i == len(handshakes)-1; {
				case err != nil:
					return err
				case last:
					return wantRefusal(answers, reason)
				case len(answers) == 0 || answers[0][0] != 2:
					return fmt.Errorf("handshake %d is answered with %x", i, answers)
				}
			}
			return nil
		}})
	}
	handshake := func(node, incarnation, process, target uint64) func(*server) []byte {
		return func(s *server) []byte { return peerHandshake(s.clusterID, node, incarnation, process, target) }
	}
	refusal("node of another cluster", 1, func(*server) []byte { return peerHandshake(shard.ClusterID{9}, 60, 1, 1, 1) })
	refusal("handshake for another node", 2, handshake(60, 1, 1, 5))
	refusal("node with the receiver's ID", 3, handshake(1, 99, 1, 1))
	refusal("node 0", 3, handshake(0, 1, 1, 1))
	refusal("node of cluster version 1", 9, func(s *server) []byte {
		return codec.AppendUvarints(append([]byte{1, 4}, s.clusterID[:]...), 60, 1, 1, 1, 0)
	})
	refusal("node with an old incarnation", 4, handshake(61, 5, 1, 1), handshake(61, 4, 1, 1))
	refusal("second process with the same incarnation", 5, handshake(62, 5, 1, 1), handshake(62, 5, 2, 1))

	const malformed = 8
	frames := func(name string, frames func(s *server) [][]byte) {
		cases = append(cases, badInput{name, func(s *server) error {
			answers, err := s.asNode(false, frames(s)...)
			if err != nil {
				return err
			}
			return wantRefusal(answers, malformed)
		}})
	}
	message := func(term uint64) []byte { // a heartbeat for shard 2
		return codec.AppendBytes(nil, codec.AppendUvarints([]byte{0}, 2, 9, 1, 8, 0, term, 0, 0, 0, 0))
	}
	packed := func(messages ...[]byte) []byte { return append([]byte{4}, bytes.Join(messages, nil)...) }
	for name, first := range map[string][]byte{"empty handshake": {}, "handshake of an old format": {1, 1}, "handshake of an unknown format": {1, 9}, "messages before a handshake": packed(message(1)), "handshake of 5 KiB": make([]byte, 5<<10), "handshake of 0xff": bytes.Repeat([]byte{0xff}, 60)} {
		frames(name+" of a node", func(*server) [][]byte { return [][]byte{first} })
	}
	for name, f := range map[string][]byte{
		"message of term 0":          packed(message(0)),
		"message that is cut short":  packed(message(1)[:5]),
		"message of length 2^60":     packed(codec.AppendUvarints(nil, 1<<60)),
		"message with unknown flags": packed([]byte{2, 0xf0, 0}),
		"message of a huge term":     packed(message(1 << 63)),
		"empty frame":                {},
		"frame of another kind":      {7, 1, 1},
		"random bytes":               packed(bytes.Repeat([]byte{0x5a, 0xc3}, 500)),
	} {
		frames(name+" of a node", func(s *server) [][]byte { return [][]byte{s.newNodeHandshake(), f} })
	}
	frames("oversize frame of a node", func(s *server) [][]byte {
		return [][]byte{s.newNodeHandshake(), packed(make([]byte, api.PeerFrameBytesMax))}
	})
	return cases
}
