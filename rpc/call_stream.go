package rpc

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/rpc/admission"
)

// callStream is the stream that a handler gets. Its messages count against the budget.
//
// Requests are taken from gRPC as they arrive, also while the handler waits for a client that does not read. gRPC would otherwise
// keep a window of 8 MiB for each stream, which nobody counts.
type callStream struct {
	grpc.ServerStream
	call      *Call
	lastBytes int           // held for the request that the handler has received last
	arrived   chan struct{} // has a value after a request was queued; closed after the last one

	mu       sync.Mutex
	requests [][]byte
}

// serveStream runs a handler until it returns or the call is cancelled. The handler has a goroutine of its own, because only the
// return to gRPC ends a Send that waits.
func (s *Server) serveStream(c *Call, service any, handle grpc.StreamHandler) error {
	c.receiver = &admission.Receiver{GiveUp: c.dropUnread}
	stream := &callStream{ServerStream: c.stream, call: c, arrived: make(chan struct{}, 1)}
	if c.Method.ClientStreams {
		s.handlers.Go(stream.queueRequests)
	}
	returned := make(chan error, 1)
	s.handlers.Go(func() {
		err := handle(service, stream)
		c.place.Leave(c, err)
		returned <- err
	})
	select {
	case err := <-returned:
		if c.Err() == nil {
			return err
		}
	case <-c.Done():
	}
	return c.Err()
}

func (s *callStream) queueRequests() {
	for {
		request, err := s.call.readRequest()
		if err == io.EOF {
			close(s.arrived)
			return
		} else if err != nil {
			s.call.cancel(err)
			return
		}
		s.mu.Lock()
		s.requests = append(s.requests, request.ReadOnlyData())
		s.mu.Unlock()
		select {
		case s.arrived <- struct{}{}:
		default:
		}
	}
}

func (s *callStream) nextRequest() ([]byte, error) {
	for open := true; ; {
		s.mu.Lock()
		if len(s.requests) > 0 {
			request := s.requests[0]
			s.requests[0], s.requests = nil, s.requests[1:]
			s.mu.Unlock()
			return request, s.call.Err()
		}
		s.mu.Unlock()
		if !open {
			return nil, io.EOF
		}
		select {
		case _, open = <-s.arrived:
		case <-s.call.Done():
			return nil, s.call.Err()
		}
	}
}

// Context implements grpc.ServerStream.
func (s *callStream) Context() context.Context { return s.call }

// RecvMsg implements grpc.ServerStream. A request counts until the next one is asked for.
func (s *callStream) RecvMsg(request any) error {
	if !s.call.Method.ClientStreams {
		return s.call.receiveOnly(request)
	}
	s.call.Memory.Release(s.lastBytes)
	s.lastBytes = 0
	encoded, err := s.nextRequest()
	if err != nil {
		return err
	}
	held, err := s.call.decode(encoded, request.(proto.Message))
	s.lastBytes = len(encoded) + QueuedBytes + held
	return err
}

// SendMsg implements grpc.ServerStream. An error ends the call, so no response follows one that was dropped.
func (s *callStream) SendMsg(response any) error {
	if err := s.call.Err(); err != nil {
		return err
	}
	err := s.call.send(response.(proto.Message))
	if err != nil {
		s.call.cancel(err)
	}
	return err
}
