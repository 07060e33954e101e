package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/shard"
)

// withStream opens a stream for the time of a call of use.
func (s *server) withStream(open func(context.Context, grpc.ClientConnInterface, ...grpc.CallOption) (*api.RawStream, error), use func(*api.RawStream) error) error {
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	r, err := open(ctx, s.conn)
	if err != nil {
		return err
	}
	return use(r)
}

// sendUntilEnd sends frames, waits for the end of the stream, and returns its error.
func sendUntilEnd(r *api.RawStream, frames ...[]byte) error {
	for _, f := range frames {
		if err := r.Send(f, nil); err != nil && err != io.EOF {
			return fmt.Errorf("sending: %w", err)
		}
	}
	for {
		if _, err := r.Receive(shard.FrameBytesMax); err != nil {
			return err
		}
	}
}

// handshake returns a valid handshake of a new session.
func (s *server) handshake() shard.ClientHandshake {
	s.lastSession++
	return shard.ClientHandshake{Cluster: s.clusterID, Session: shard.Session(s.lastSession), Stream: 1, Node: 1}
}

// request sends one request on a new stream, and returns the response.
func (s *server) request(target shard.Target, command []byte) (res shard.Result, err error) {
	return res, s.withStream(api.OpenOperations, func(r *api.RawStream) error {
		frame := shard.AppendRequest(shard.BeginRequests(nil), &shard.Request{ID: 1, Target: target, Command: command})
		if err := r.Send(shard.AppendClientHandshake(nil, s.handshake()), nil); err != nil {
			return err
		}
		if _, err := r.Receive(shard.FrameBytesMax); err != nil { // the server handshake
			return err
		}
		if err := r.Send(frame, nil); err != nil {
			return err
		}
		for answered := false; !answered; {
			b, err := r.Receive(shard.FrameBytesMax)
			if err != nil {
				return err
			}
			if shard.IsNotice(b) {
				continue
			}
			var answer error
			if _, err := shard.DecodeResponses(b, func(p shard.Response) { answered, res, answer = true, p.Result, p.Err }); err != nil {
				return err
			}
			if answered {
				return answer
			}
		}
		return nil
	})
}

// shard2Leader returns the target of a valid request for shard 2.
func (s *server) shard2Leader() (shard.Target, error) {
	put := shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("x"))}
	_, err := s.request(shard.Target{Shard: 2, EpochVersion: 1}, shard.AppendCommand(nil, &put))
	var other *shard.NotLeaderError
	if !errors.As(err, &other) || other.Leader.Term == 0 {
		return shard.Target{}, fmt.Errorf("a request in term 0 is answered with %v", err)
	}
	return shard.Target{Shard: 2, EpochVersion: 1, Replica: other.Leader.Replica, Term: other.Leader.Term}, nil
}

// badClientStreams returns frames and requests that a client must not send on its stream.
func badClientStreams() (cases []badInput) {
	frames := func(name string, want func(error) error, frames func(s *server) [][]byte) {
		cases = append(cases, badInput{name, func(s *server) error {
			return s.withStream(api.OpenOperations, func(r *api.RawStream) error { return want(sendUntilEnd(r, frames(s)...)) })
		}})
	}
	malformed := func(err error) error { return wantError(err, shard.ErrMalformed) }
	invalid := func(field string) func(error) error {
		return func(err error) error { return wantInvalid(err, field) }
	}
	handshake := func(s *server) []byte { return shard.AppendClientHandshake(nil, s.handshake()) }
	frames("handshake of another cluster", invalid("cluster"), func(s *server) [][]byte {
		h := s.handshake()
		h.Cluster[0]++
		return [][]byte{shard.AppendClientHandshake(nil, h)}
	})
	frames("handshake without a session", invalid("stream"), func(s *server) [][]byte {
		return [][]byte{shard.AppendClientHandshake(nil, shard.ClientHandshake{Cluster: s.clusterID, Stream: 1, Node: 1})}
	})
	frames("handshake without a stream number", invalid("stream"), func(s *server) [][]byte {
		h := s.handshake()
		h.Stream = 0
		return [][]byte{shard.AppendClientHandshake(nil, h)}
	})
	frames("handshake to another node", invalid("node"), func(s *server) [][]byte {
		h := s.handshake()
		h.Node = 9
		return [][]byte{shard.AppendClientHandshake(nil, h)}
	})
	frames("requests before the handshake", malformed, func(*server) [][]byte { return [][]byte{shard.BeginRequests(nil)} })
	frames("empty handshake", malformed, func(*server) [][]byte { return [][]byte{{}} })
	frames("half a handshake", malformed, func(s *server) [][]byte { h := handshake(s); return [][]byte{h[:len(h)/2]} })
	frames("handshake with a byte too many", malformed, func(s *server) [][]byte { return [][]byte{append(handshake(s), 0)} })
	frames("second handshake", malformed, func(s *server) [][]byte { return [][]byte{handshake(s), handshake(s)} })
	frames("empty frame", malformed, func(s *server) [][]byte { return [][]byte{handshake(s), {}} })
	frames("frame of an unknown kind", malformed, func(s *server) [][]byte { return [][]byte{handshake(s), {0xee, 1, 2, 3}} })
	frames("frame that is cut short", malformed, func(s *server) [][]byte {
		f := shard.AppendRequest(shard.BeginRequests(nil), &shard.Request{ID: 1, Command: []byte("something")})
		return [][]byte{handshake(s), f[:len(f)-3]}
	})
	frames("oversize frame", func(err error) error { return wantWords(err, "limit") }, func(s *server) [][]byte {
		return [][]byte{handshake(s), make([]byte, shard.FrameBytesMax+1)}
	})

	get := shard.Command{Kind: shard.KindGet, Key: shard.UserKey([]byte("kept"))}
	put := shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("x")), Op: shard.OpID{Session: 9, Sequence: 9}}
	encode := func(c shard.Command) []byte { return shard.AppendCommand(nil, &c) }
	request := func(name string, command []byte, change func(*shard.Target), want func(error) error) {
		cases = append(cases, badInput{name, func(s *server) error {
			target, err := s.shard2Leader()
			if err != nil {
				return err
			}
			change(&target)
			_, err = s.request(target, command)
			return want(err)
		}})
	}
	wrongShard := func(err error) error { return wantErrorType[*shard.WrongShardError](err) }
	notLeader := func(err error) error { return wantErrorType[*shard.NotLeaderError](err) }
	for name, c := range map[string]shard.Command{"get": get, "put": put} {
		otherTerm := notLeader
		if c.Kind == shard.KindGet { // reads are valid in any term
			otherTerm = func(err error) error { return err }
		}
		request(name+" for an unknown shard", encode(c), func(t *shard.Target) { t.Shard = 999 }, wrongShard)
		request(name+" for the next shard", encode(c), func(t *shard.Target) { t.Shard = 3 }, wrongShard)
		request(name+" of a stale epoch", encode(c), func(t *shard.Target) { t.EpochVersion = 0 }, wrongShard)
		request(name+" of a future epoch", encode(c), func(t *shard.Target) { t.EpochVersion = 7 }, wrongShard)
		request(name+" in term 0", encode(c), func(t *shard.Target) { t.Term = 0 }, otherTerm)
		request(name+" in a future term", encode(c), func(t *shard.Target) { t.Term += 1000 }, otherTerm)
		request(name+" for another replica", encode(c), func(t *shard.Target) { t.Replica = 99 }, notLeader)
	}
	bad := func(name string, want func(error) error, command []byte) {
		request(name, command, func(*shard.Target) {}, want)
	}
	invalidWords := func(words ...string) func(error) error {
		return func(err error) error { return wantInvalid(err, words...) }
	}
	bad("empty command", malformed, nil)
	bad("command of an unknown kind", malformed, []byte{0xee})
	bad("half a command", malformed, encode(put)[:len(encode(put))/2])
	bad("command with a byte too many", malformed, append(encode(shard.Command{Kind: shard.KindAllocate, Limit: 1}), 0))
	bad("command of 0xff", malformed, bytes.Repeat([]byte{0xff}, 100))
	bad("system key", invalidWords("key"), encode(shard.Command{Kind: shard.KindPut, Key: []byte{shard.SystemKeyspace, 'x'}}))
	bad("key of an unknown keyspace", invalidWords("key"), encode(shard.Command{Kind: shard.KindGet, Key: []byte{9, 'x'}}))
	bad("key without a keyspace", invalidWords("key"), encode(shard.Command{Kind: shard.KindGet}))
	bad("GC threshold set by a client", wantRequestError, encode(shard.Command{Kind: shard.KindSetGCThreshold, Revision: 1}))
	bad("revision advanced by a client", invalidWords("only nodes"), encode(shard.Command{Kind: shard.KindAdvanceRevision, Revision: 1 << 30}))
	bad("start revision in the future", wantRequestError, encode(shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("x")), Op: put.Op, StartRevision: 1 << 50, Retry: true}))
	return cases
}

// wantRequestError returns an error unless err is an InvalidError, ErrMalformed or
// ErrFutureRevision.
func wantRequestError(err error) error {
	if errors.As(err, new(*shard.InvalidError)) || errors.Is(err, shard.ErrMalformed) || errors.Is(err, shard.ErrFutureRevision) {
		return nil
	}
	return fmt.Errorf("%v", err)
}
