package server

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// openStream opens a client stream and sends nothing.
func openStream(t *testing.T, conn *grpc.ClientConn) *api.RawStream {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	s, err := api.OpenOperations(ctx, conn)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// openStreamWithHandshake opens a client stream and exchanges handshakes.
func openStreamWithHandshake(t *testing.T, conn *grpc.ClientConn, h shard.ClientHandshake) (*api.RawStream, shard.ServerHandshake) {
	t.Helper()
	s := openStream(t, conn)
	if err := s.Send(shard.AppendClientHandshake(nil, h), nil); err != nil {
		t.Fatal(err)
	}
	frame, err := s.Receive(shard.FrameBytesMax)
	if err != nil {
		t.Fatal(err)
	}
	g, err := shard.DecodeServerHandshake(frame)
	if err != nil {
		t.Fatal(err)
	}
	return s, g
}

func clusterID(t *testing.T, conn *grpc.ClientConn) shard.ClusterID {
	t.Helper()
	info, err := pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{})
	if err != nil {
		t.Fatal(err)
	}
	id, err := api.ToClusterID(info.ClusterId)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// receiveResponses returns the next frame that is not a notice.
func receiveResponses(s *api.RawStream) ([]byte, error) {
	for {
		if frame, err := s.Receive(shard.FrameBytesMax); err != nil || !shard.IsNotice(frame) {
			return frame, err
		}
	}
}

// streamError waits for the end of the stream and returns its error.
func streamError(s *api.RawStream) error {
	for {
		if _, err := s.Receive(shard.FrameBytesMax); err != nil {
			return err
		}
	}
}

// TestClientStreamRefusesInvalidFrames sends invalid handshakes, frames and commands. The server
// ends that stream, or refuses that request, with the reason. It goes on serving.
func TestClientStreamRefusesInvalidFrames(t *testing.T) {
	conn := startServer(t)
	kv := etcdClient(t, addressOf(conn))
	if _, err := kv.Put(t.Context(), "kept", "safe"); err != nil {
		t.Fatal(err)
	}
	send := func(s *api.RawStream, frame []byte) {
		t.Helper()
		if err := s.Send(frame, nil); err != nil {
			t.Fatal(err)
		}
	}
	cluster := clusterID(t, conn)
	streams := uint64(0)
	handshake := func() shard.ClientHandshake {
		streams++
		return shard.ClientHandshake{Cluster: cluster, Session: 1, Stream: streams, Node: 1}
	}
	t.Run("handshake for another cluster", func(t *testing.T) {
		s, h := openStream(t, conn), handshake()
		h.Cluster[0]++
		send(s, shard.AppendClientHandshake(nil, h))
		var invalid *shard.InvalidError
		if err := streamError(s); !errors.As(err, &invalid) || invalid.Field != "cluster" {
			t.Errorf("%v", err)
		}
	})
	t.Run("handshake without a session, and with an old stream number", func(t *testing.T) {
		_, g := openStreamWithHandshake(t, conn, handshake())
		if g.Cluster != cluster || g.Node != 1 || g.Incarnation == 0 {
			t.Errorf("server handshake %+v", g)
		}
		for _, h := range []shard.ClientHandshake{{Cluster: cluster, Stream: 1, Node: 1}, {Cluster: cluster, Session: 1, Stream: streams, Node: 1}, {Cluster: cluster, Session: 1, Node: 1}} {
			s := openStream(t, conn)
			send(s, shard.AppendClientHandshake(nil, h))
			var invalid *shard.InvalidError
			if err := streamError(s); !errors.As(err, &invalid) || invalid.Field != "stream" {
				t.Errorf("%+v: %v", h, err)
			}
		}
	})
	t.Run("handshake for another node", func(t *testing.T) {
		h := handshake()
		h.Node = 9
		s, g := openStreamWithHandshake(t, conn, h)
		var invalid *shard.InvalidError
		if err := streamError(s); g.Node != 1 || !errors.As(err, &invalid) || invalid.Field != "node" {
			t.Errorf("server handshake %+v, then %v", g, err)
		}
	})
	t.Run("random frames", func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(3, 4))
		malformed := 0
		for range 200 {
			s, _ := openStreamWithHandshake(t, conn, handshake())
			junk := shard.BeginRequests(nil)
			for range 1 + rnd.IntN(200) {
				junk = append(junk, byte(rnd.Uint32()))
			}
			send(s, junk)
			if err := s.CloseSend(); err != nil {
				t.Fatal(err)
			}
			// Some random bytes are a valid frame, whose requests are refused one by one.
			err := streamError(s)
			if errors.Is(err, shard.ErrMalformed) {
				malformed++
			} else if err != io.EOF {
				t.Fatalf("%x: %v", junk, err)
			}
		}
		if malformed < 100 {
			t.Errorf("only %d of 200 random frames were malformed", malformed)
		}
	})
	t.Run("malformed command, and a write to the system keyspace", func(t *testing.T) {
		s, _ := openStreamWithHandshake(t, conn, handshake())
		frame := shard.BeginRequests(nil)
		frame = shard.AppendRequest(frame, &shard.Request{ID: 1, Target: shard.Target{Shard: 2}, Command: []byte{0xee}})
		system := shard.AppendCommand(nil, &shard.Command{Kind: shard.KindPut, Key: []byte{shard.SystemKeyspace, 'x'}})
		frame = shard.AppendRequest(frame, &shard.Request{ID: 2, Target: shard.Target{Shard: shard.MetaID}, Command: system})
		send(s, frame)
		answers := map[uint64]error{}
		for len(answers) < 2 {
			b, err := receiveResponses(s)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := shard.DecodeResponses(b, func(p shard.Response) { answers[p.ID] = p.Err }); err != nil {
				t.Fatal(err)
			}
		}
		if !errors.Is(answers[1], shard.ErrMalformed) || !errors.As(answers[2], new(*shard.InvalidError)) {
			t.Errorf("%v", answers)
		}
	})
	got, err := kv.Get(t.Context(), "kept")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "safe" {
		t.Errorf("%v %v", got, err)
	}
}

// newTestQueue returns a queue without a notice that is due, and the node's addresses.
func newTestQueue(t *testing.T, newest func() shard.Revision) (r *responseQueue, addresses map[shard.NodeID]string, version *uint64) {
	t.Helper()
	addresses, version = map[shard.NodeID]string{1: "a:1"}, new(uint64)
	r = newResponseQueue(&nodeInfo{newest: newest, addresses: func() map[shard.NodeID]string { return addresses },
		addressesVersion: func() uint64 { return *version },
		unreachable:      func() []shard.NodeID { return []shard.NodeID{} }}, func(bool) {})
	if n, err := shard.DecodeNotice(r.next()); err != nil || n.Leaving || len(n.Nodes) != 1 {
		t.Fatalf("the first frame: %+v, %v", n, err)
	}
	return r, addresses, version
}

func TestNoticesOfUnreachableNodes(t *testing.T) {
	r, _, _ := newTestQueue(t, func() shard.Revision { return 7 })
	// The cluster loses a node, and gets it back. Only the stream's first notice needs the addresses.
	for i, nodes := range [][]shard.NodeID{{2}, {}} {
		r.info.unreachable = func() []shard.NodeID { return nodes }
		if r.update(0); !r.noticeDue {
			t.Fatalf("change %d is not noticed", i)
		}
		n, err := shard.DecodeNotice(r.next())
		if err != nil || n.Unreachable == nil || !slices.Equal(n.Unreachable, nodes) || len(n.Nodes) > 0 {
			t.Errorf("change %d: %+v, %v", i, n, err)
		}
		if r.update(0); r.noticeDue {
			t.Errorf("change %d is noticed twice", i)
		}
	}
}

// TestNotices checks that a client is told of the nodes when they change, and when it should leave.
func TestNotices(t *testing.T) {
	r, addresses, version := newTestQueue(t, func() shard.Revision { return 7 })
	r.update(0)
	if r.noticeDue {
		t.Error("a notice without a change")
	}
	addresses[2] = "b:1"
	*version++
	r.add(shard.Response{ID: 1})
	r.update(0)
	r.update(0)
	if n, err := shard.DecodeNotice(r.next()); err != nil || n.Leaving || n.Nodes[2] != "b:1" {
		t.Errorf("after a change: %+v, %v", n, err)
	}
	r.askToLeave()
	if n, err := shard.DecodeNotice(r.next()); err != nil || !n.Leaving || len(n.Nodes) != 2 {
		t.Errorf("before a stop: %+v, %v", n, err)
	}
	if _, err := shard.DecodeResponses(r.next(), func(shard.Response) {}); err != nil || r.bytes != 0 {
		t.Errorf("the response: %v; %d bytes are left", err, r.bytes)
	}
}

// TestLargeResultsForASlowReaderAreDropped queues more results than a client may leave unread. The
// stream stays open, but large results become errors: ErrBusy for requests that wrote nothing, and
// ErrUndetermined for writes.
func TestLargeResultsForASlowReaderAreDropped(t *testing.T) {
	r, _, _ := newTestQueue(t, func() shard.Revision { return 7 })
	value := make([]byte, 1<<20)
	get := shard.Result{Found: true, Revision: 5, Value: value}
	page := shard.Result{Revision: 5, Rows: []shard.Row{{Key: []byte("\x02k"), Value: value}}}
	swap := shard.Result{Results: []shard.Result{{Value: value, Revision: 3}}}
	wrote := shard.Result{Found: true, Revision: 9, Results: []shard.Result{{Value: value, Revision: 3}, {Revision: 9}}}
	small := shard.Result{Revision: 10}
	var id uint64
	for range unreadBytesMax >> 20 {
		for _, res := range []shard.Result{get, page, swap, wrote, small} {
			id++
			r.add(shard.Response{ID: id, Result: res})
		}
	}
	if r.closed || r.bytes > unreadBytesMax {
		t.Fatalf("closed: %v, %d bytes are unread", r.closed, r.bytes)
	}
	last := map[uint64]error{}
	for range id {
		if len(r.ready) == 0 && len(r.frame) == 0 {
			break
		}
		if _, err := shard.DecodeResponses(r.next(), func(p shard.Response) { last[p.ID] = p.Err }); err != nil {
			t.Fatal(err)
		}
	}
	if len(last) != int(id) {
		t.Fatalf("%d responses of %d", len(last), id)
	}
	for back, want := range []error{nil, shard.ErrUndetermined, shard.ErrBusy, shard.ErrBusy, shard.ErrBusy} {
		if err := last[id-uint64(back)]; !errors.Is(err, want) {
			t.Errorf("%d from the end: %v, want %v", back, err, want)
		}
	}
	if last[1] != nil || last[4] != nil {
		t.Errorf("the first responses have errors: %v, %v", last[1], last[4])
	}
}

// TestNewestRevisionIsSentOnAnIdleStream checks that a stream without responses sends each newest
// revision once, and not if a frame that is queued already has it.
func TestNewestRevisionIsSentOnAnIdleStream(t *testing.T) {
	newest := shard.Revision(7)
	r, _, _ := newTestQueue(t, func() shard.Revision { return newest })
	take := func() (revision shard.Revision, responses int) {
		t.Helper()
		if len(r.frame) == 0 && len(r.ready) == 0 {
			return 0, 0
		}
		revision, err := shard.DecodeResponses(r.next(), func(shard.Response) { responses++ })
		if err != nil {
			t.Fatal(err)
		}
		return revision, responses
	}
	expect := func(revision shard.Revision, responses int) {
		t.Helper()
		if gotRevision, gotResponses := take(); gotRevision != revision || gotResponses != responses || r.bytes != 0 {
			t.Errorf("a frame of revision %d with %d responses, want %d and %d; %d bytes are left", gotRevision, gotResponses, revision, responses, r.bytes)
		}
	}
	r.update(7)
	r.update(8)
	expect(7, 0)
	r.update(7)
	expect(0, 0)
	r.update(8)
	r.add(shard.Response{ID: 1})
	expect(8, 1)
	newest = 9
	r.add(shard.Response{ID: 2})
	r.update(10)
	expect(9, 1)
	r.update(9)
	expect(0, 0)
	r.close()
	r.update(11)
	if len(r.frame) != 0 || r.bytes != 0 {
		t.Errorf("%d bytes on a closed stream", r.bytes)
	}
}

// TestIdleClientsGetTheNewestRevision checks that a client that sends no requests learns the
// revisions of other clients' writes.
func TestIdleClientsGetTheNewestRevision(t *testing.T) {
	conn := startServer(t)
	if _, err := pb.NewAdminClient(conn).SetSetting(t.Context(), &pb.SetSettingRequest{Name: "kv.retention", Value: "1s"}); err != nil {
		t.Fatal(err)
	}
	cluster := clusterID(t, conn)
	s, g := openStreamWithHandshake(t, conn, shard.ClientHandshake{Cluster: cluster, Session: 1, Stream: 1, Node: 1})
	// A refused stream of the same session, for another node, does not end the first one.
	openStreamWithHandshake(t, conn, shard.ClientHandshake{Cluster: cluster, Session: 1, Stream: 2, Node: 9})
	put, err := etcdClient(t, addressOf(conn)).Put(t.Context(), "k", "")
	if err != nil || uint64(put.Header.Revision) <= uint64(g.NewestRevision) {
		t.Fatalf("%v, %v, newest revision in the handshake: %d", put, err, g.NewestRevision)
	}
	for known := uint64(0); known < uint64(put.Header.Revision); {
		frame, err := receiveResponses(s)
		if err != nil {
			t.Fatal(err)
		}
		newest, err := shard.DecodeResponses(frame, func(shard.Response) { t.Error("a response without a request") })
		if err != nil || uint64(newest) <= known {
			t.Fatalf("newest revision %d, then %d, %v", known, newest, err)
		}
		known = uint64(newest)
	}
}
