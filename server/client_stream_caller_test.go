package server

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// revokingStream is a stream whose caller loses a right while the node waits for a frame.
type revokingStream struct {
	lost error
	sent int
}

func (s *revokingStream) Receive(int) ([]byte, error) {
	s.lost = authn.ErrRightsChanged
	return []byte("frame"), nil
}

func (s *revokingStream) Send([]byte, *api.FramePool) error {
	s.sent++
	return nil
}

// A lost right also ends the stream, but that may be after the revocation has returned.
func TestNoFramePassesAfterALostRight(t *testing.T) {
	inner := &revokingStream{}
	s := &checkedStream{t.Context(), inner, func(context.Context) error { return inner.lost }}
	if err := s.Send(nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Receive(1); err != authn.ErrRightsChanged {
		t.Errorf("a frame is received: %v", err)
	}
	if err := s.Send(nil, nil); err != authn.ErrRightsChanged || inner.sent != 1 {
		t.Errorf("%d frames are sent: %v", inner.sent, err)
	}
}

// connOfVersion opens streams like a client of another release. The first release named no version.
type connOfVersion struct {
	*grpc.ClientConn
	metadata metadata.MD
}

func (c connOfVersion) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string,
	options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.ClientConn.NewStream(metadata.NewOutgoingContext(ctx, c.metadata), desc, method, options...)
}

// An old client takes only the denial of a request as final, so its stream is accepted, and it finds its shards.
func TestOldClientsAreToldToRebuild(t *testing.T) {
	conn := startServer(t)
	meta := shard.Target{Shard: shard.MetaID, EpochVersion: 1}
	directory := router.DirectorySpan()
	lookup := shard.Command{Kind: shard.KindScan, Start: directory.Start, End: directory.End}
	for version, release := range map[string]string{"": "0.1.0", "2": "0.2.0", "13": "0.13.0", "14": "", "15": ""} {
		sent := metadata.MD{}
		if version != "" {
			sent.Set("kiloraft-cluster-version", version)
		}
		s, err := api.OpenOperations(t.Context(), connOfVersion{conn, sent})
		if err != nil {
			t.Fatal(err)
		}
		hello := shard.ClientHandshake{Cluster: clusterID(t, conn), Session: shard.Session(rand.Uint64()),
			Stream: 1, Node: 1}
		if err := s.Send(shard.AppendClientHandshake(nil, hello), nil); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Receive(shard.FrameBytesMax); err != nil {
			t.Fatalf("version %q: %v", version, err)
		}
		do := func(id uint64, c shard.Command) (answer shard.Response) {
			q := shard.Request{ID: id, Target: meta, Command: shard.AppendCommand(nil, &c)}
			err := s.Send(shard.AppendRequest(shard.BeginRequests(nil), &q), nil)
			for err == nil && answer.ID != id {
				var frame []byte
				if frame, err = receiveResponses(s); err == nil {
					_, err = shard.DecodeResponses(frame, func(p shard.Response) { answer = p })
				}
			}
			if err != nil {
				t.Fatalf("version %q: %v", version, err)
			}
			return answer
		}
		p := do(1, lookup)
		if hint, ok := errors.AsType[*shard.NotLeaderError](p.Err); ok {
			meta.Replica, meta.Term = hint.Leader.Replica, hint.Leader.Term
			p = do(2, lookup)
		}
		if p.Err != nil || len(p.Result.Rows) == 0 {
			t.Errorf("version %q: the lookup gives %d rows, %v", version, len(p.Result.Rows), p.Err)
		}
		err = do(3, shard.Command{Kind: shard.KindAllocate}).Err
		switch denied, ok := errors.AsType[*shard.DeniedError](err); {
		case release == "" && err != nil:
			t.Errorf("version %q: %v", version, err)
		case release != "" && (!ok || !strings.Contains(denied.Reason, "of Kiloraft "+release+",") ||
			!strings.Contains(denied.Reason, "0.14.0 or later; rebuild the program")):
			t.Errorf("version %q: %v", version, err)
		}
	}
}

func TestCallsOfAnOldClientFailWithoutRetries(t *testing.T) {
	withoutVersion := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		return open(metadata.NewOutgoingContext(ctx, nil), desc, conn, method, options...)
	}
	conn, ctx, key := startServer(t), t.Context(), []byte("k")
	old := succeed(client.Open(ctx, client.Options{Endpoints: []string{addressOf(conn)},
		Dialer: router.NewGRPCDialer(insecure.NewCredentials(), grpc.WithStreamInterceptor(withoutVersion))}))
	defer old.Close()
	expectDenial := func(when string) {
		t.Helper()
		w, watchErr := old.Watch(ctx, client.WatchOptions{})
		if watchErr == nil {
			defer w.Close()
			_, watchErr = w.Next()
		}
		for call, err := range map[string]error{"get": errorOf(old.Get(ctx, key)),
			"put": errorOf(old.Put(ctx, key, nil)), "grant": errorOf(old.Grant(ctx, time.Minute)), "watch": watchErr} {
			if !errors.Is(err, client.ErrDenied) || errors.As(err, new(*client.GaveUpError)) ||
				!strings.Contains(err.Error(), "rebuild the program") {
				t.Errorf("%s %s: %v", call, when, err)
			}
		}
	}
	expectDenial("without authentication")
	newNativeAdmin(t, conn).enable()
	expectDenial("of a caller who is no user")
}
