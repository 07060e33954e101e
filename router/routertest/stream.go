package routertest

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Stream is a node's end of a client stream. A newer stream of the same session replaces it.
type Stream struct {
	cluster    *Cluster
	node       shard.NodeID
	session    shard.Session // 0: no handshake yet
	number     uint64
	subscribed *map[uint64]bool // by request ID; a pointer keeps Stream comparable
}

// sessionOnNode identifies the streams of a session to a node. The node serves only the newest.
type sessionOnNode struct {
	node    shard.NodeID
	session shard.Session
}

// ErrWithheld is the error by which Cluster.Answer leaves a request of a stream without a response.
var ErrWithheld = errors.New("the response is withheld")

// Open returns the end of a new stream to a node.
func (c *Cluster) Open(n shard.NodeID) *Stream {
	return &Stream{cluster: c, node: n, subscribed: &map[uint64]bool{}}
}

// Handle returns the answer to a frame: to a client handshake the server handshake, to requests
// their responses. An error ends the stream.
func (s *Stream) Handle(frame []byte) ([]byte, error) {
	if s.session == 0 {
		return s.handshake(frame)
	}
	c := s.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	replaced := c.newest[sessionOnNode{s.node, s.session}] != s.number
	out := shard.BeginResponses(nil, c.revision)
	err := shard.DecodeRequests(frame, func(q shard.Request) {
		switch kind := shard.Kind(q.Command[0]); {
		case kind == shard.KindWatch:
			(*s.subscribed)[q.ID] = true
		case kind == shard.KindWatchControl && q.ID != 0 && !(*s.subscribed)[q.ID]:
			return // it cancels a request, and all requests are answered at once
		}
		p := shard.Response{ID: q.ID, Err: shard.ErrDropped}
		if !replaced {
			p = c.answer(s.node, &q)
		}
		if !errors.Is(p.Err, ErrWithheld) && (q.ID == 0 || shard.Kind(q.Command[0]) != shard.KindWatchControl) {
			out = shard.AppendResponse(out, &p)
		}
	})
	return out, err
}

func (s *Stream) handshake(frame []byte) ([]byte, error) {
	h, err := shard.DecodeClientHandshake(frame)
	if err != nil {
		return nil, err
	}
	c := s.cluster
	if h.Cluster != c.ID || h.Session == 0 || h.Stream == 0 {
		return nil, fmt.Errorf("handshake %+v to cluster %v", h, c.ID)
	}
	if h.Node != s.node {
		return shard.AppendServerHandshake(nil, c.Handshake(s.node)), nil
	}
	c.mu.Lock()
	key := sessionOnNode{s.node, h.Session}
	if h.Stream <= c.newest[key] {
		err = fmt.Errorf("handshake of stream %d after stream %d", h.Stream, c.newest[key])
	} else {
		c.newest[key] = h.Stream
		s.session, s.number = h.Session, h.Stream
	}
	c.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return shard.AppendServerHandshake(nil, c.Handshake(s.node)), nil
}

var handshakePrefix = shard.AppendServerHandshake(nil, shard.ServerHandshake{})[:1]

func isHandshake(frame []byte) bool { return bytes.HasPrefix(frame, handshakePrefix) }

// deliver passes a node's frame to a client.
func deliver(h router.StreamHandler, frame []byte) {
	if !isHandshake(frame) {
		h.Received(frame)
		return
	}
	g, err := shard.DecodeServerHandshake(frame)
	if err != nil {
		panic(err)
	}
	h.Accepted(g)
}
