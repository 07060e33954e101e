package server

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// openSession opens a stream of operations, and returns the server's verdict on its handshake.
func openSession(t *testing.T, conn *grpc.ClientConn, session shard.Session, number uint64) error {
	info := succeed(pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{}))
	stream := succeed(api.OpenOperations(t.Context(), conn))
	handshake := shard.ClientHandshake{Cluster: shard.ClusterID(info.ClusterId), Node: shard.NodeID(info.NodeId), Session: session, Stream: number}
	succeed(0, stream.Send(shard.AppendClientHandshake(nil, handshake), nil))
	_, err := stream.Receive(shard.FrameBytesMax)
	return err
}

// do carries out a command in a role, on a router of its own.
func (n *secureServer) do(role certs.Role, c shard.Command) (shard.Result, error) {
	env := prod.New()
	defer env.Close()
	dialer := router.NewGRPCDialer(n.credentials(role), grpc.WithStreamInterceptor(asNode)) // only the certificate counts
	defer dialer.Close()
	r := router.New(router.Config{Env: env, Dialer: dialer, Endpoints: []string{n.address}})
	defer r.Close()
	return await.Result(n.t.Context(), func(done func(shard.Result, error)) { r.Do(c, time.Minute, done) })
}

func TestClientsCannotTakeANodesSession(t *testing.T) {
	n := startSecureServer(t)
	for _, step := range []struct {
		role     certs.Role
		number   uint64
		accepted bool
	}{
		{certs.Node, 1, true},
		{certs.Client, 100, true},
		{certs.Admin, 200, true},
		{certs.Node, 2, true},  // the streams of the others have not superseded the node's
		{certs.Node, 2, false}, // its own has
		{certs.Client, 3, false},
	} {
		if err := openSession(t, n.connect(step.role), 7, step.number); (err == nil) != step.accepted {
			t.Errorf("stream %d as role %s: %v", step.number, step.role, err)
		}
	}
}

func TestOnlyNodesReadSystemKeys(t *testing.T) {
	n := startSecureServer(t)
	all, directory, nodes := shard.SystemSpan(), router.DirectorySpan(), router.NodeSpan()
	for name, test := range map[string]struct {
		command shard.Command
		public  bool
	}{
		"a record":                 {shard.Command{Kind: shard.KindGet, Key: revision.RecordKey()}, false},
		"all":                      {shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End}, false},
		"all in reverse":           {shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, Reverse: true}, false},
		"their number":             {shard.Command{Kind: shard.KindScan, Start: all.Start, End: all.End, CountOnly: true}, false},
		"from the directory on":    {shard.Command{Kind: shard.KindScan, Start: directory.Start, End: all.End}, false},
		"from directory to nodes":  {shard.Command{Kind: shard.KindScan, Start: directory.Start, End: nodes.End}, false},
		"the directory":            {shard.Command{Kind: shard.KindScan, Start: directory.Start, End: directory.End}, true},
		"the directory in reverse": {shard.Command{Kind: shard.KindScan, Start: directory.Start, End: directory.End, Reverse: true}, true},
		"the nodes":                {shard.Command{Kind: shard.KindScan, Start: nodes.Start, End: nodes.End}, true},
		"a node":                   {shard.Command{Kind: shard.KindGet, Key: router.NodeKey(1)}, true},
	} {
		for _, role := range []certs.Role{certs.Client, certs.Admin, certs.Node} {
			_, err := n.do(role, test.command)
			_, denied := errors.AsType[*shard.DeniedError](err)
			if allowed := test.public || role == certs.Node; allowed && err != nil || !allowed && !denied {
				t.Errorf("%s as role %s: %v", name, role, err)
			}
		}
	}
}

// refusesUnread checks that a call is refused although its request never arrives.
func refusesUnread(t *testing.T, conn *grpc.ClientConn, method string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	stream := succeed(conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method))
	if err := stream.RecvMsg(&emptypb.Empty{}); status.Code(err) != codes.PermissionDenied {
		t.Fatalf("%s: %v", method, err)
	}
}

func TestCallsAreRefusedBeforeTheirRequestsAreRead(t *testing.T) {
	n := startSecureServer(t)
	stranger := n.connect(certs.NoRole)
	for method := range rpc.Table {
		refusesUnread(t, stranger, method)
	}

	// A node that waits for its cluster has a server of its own.
	config := testConfig(t)
	config.Insecure, config.CertsDir, n.address = false, n.dir, config.Listen
	runServer(t, config)
	conn := n.connect(certs.Client)
	succeed(pb.NewClusterClient(conn).Info(t.Context(), &pb.InfoRequest{}, grpc.WaitForReady(true)))
	refusesUnread(t, conn, pb.Admin_Init_FullMethodName)
}

func TestRequestsOfClientsAboutTheClusterAreSmall(t *testing.T) {
	conn := startServer(t)
	large := &emptypb.Empty{}
	large.ProtoReflect().SetUnknown(bytes.Repeat([]byte{0x78, 0}, 40<<10))
	for _, method := range []string{pb.Cluster_Info_FullMethodName, healthpb.Health_Check_FullMethodName} {
		if err := conn.Invoke(t.Context(), method, large, &emptypb.Empty{}); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("%s: %v", method, err)
		}
	}
	longest := &pb.InspectKeyRequest{Key: make([]byte, shard.KeyBytesMax)}
	if _, err := pb.NewClusterClient(conn).InspectKey(t.Context(), longest); err != nil {
		t.Errorf("the longest key: %v", err)
	}
}

func TestStreamsOfFramesCannotBeCompressed(t *testing.T) {
	conn, raw := startServer(t), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	for _, method := range []string{api.OperationsStreamMethod, api.RelayMethod, api.PeerSnapshotMethod} {
		err := succeed(conn.NewStream(t.Context(), raw, method, grpc.UseCompressor("gzip"))).RecvMsg(&emptypb.Empty{})
		if !strings.Contains(err.Error(), "turn compression off") {
			t.Errorf("%s: %v", method, err)
		}
	}
}
