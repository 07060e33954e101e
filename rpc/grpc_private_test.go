package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kiloraft/kiloraft/rpc/admission"
)

// markedConn has a local address of a type of its own, like the connections of a node's ports.
type markedConn struct{ net.Conn }

type markedAddress struct{ net.Addr }

type markingListener struct{ *bufconn.Listener }

func (c markedConn) LocalAddr() net.Addr { return markedAddress{c.Conn.LocalAddr()} }

func (l markingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return markedConn{conn}, err
}

// callBareGRPC calls a handler that is described as a unary method is by Server.Registrar. It reads no response.
func callBareGRPC(t *testing.T, request proto.Message, handle func(grpc.ServerStream), options ...grpc.CallOption) grpc.ClientStream {
	l := bufconn.Listen(64 << 10)
	served := grpc.NewServer(CodecOption(),
		grpc.UnaryInterceptor(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
			return nil, errors.New("the unary interceptor is called")
		}),
		grpc.StreamInterceptor(func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
			return errors.New("the stream interceptor is called")
		}))
	served.RegisterService(&grpc.ServiceDesc{ServiceName: "S", Streams: []grpc.StreamDesc{{StreamName: "M",
		Handler: func(_ any, stream grpc.ServerStream) error {
			handle(stream)
			return nil
		}}}}, nil)
	go func() { _ = served.Serve(markingListener{l}) }()
	t.Cleanup(served.Stop)
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{}, "/S/M", options...)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.SendMsg(request) // the status tells
	return stream
}

func TestGRPCLetsAHandlerReadItsRequestInSteps(t *testing.T) {
	request := wrapperspb.String("request")
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor("gzip")}} {
		stream := callBareGRPC(t, request, func(stream grpc.ServerStream) {
			defer func() { _ = stream.SendMsg(&emptypb.Empty{}) }()
			ctx, prefix := stream.Context(), make([]byte, 5)
			p, _ := peer.FromContext(ctx)
			if _, ok := p.LocalAddr.(markedAddress); !ok {
				t.Errorf("the local address is a %T", p.LocalAddr)
			}
			transport, ok := grpc.ServerTransportStreamFromContext(ctx).(Transport)
			if !ok {
				t.Error("the stream is no Transport")
				return
			}
			err, compressed := transport.ReadMessageHeader(prefix), options != nil
			size := int(binary.BigEndian.Uint32(prefix[1:]))
			if err != nil || (prefix[0] != 0) != compressed || IsCompressed(ctx) != compressed || (!compressed && size != proto.Size(request)) {
				t.Errorf("the prefix %x, compressed %v: %v", prefix, compressed, err)
			}
			if body, err := transport.Read(size); err != nil || body.Len() != size {
				t.Errorf("%d of %d bytes: %v", body.Len(), size, err)
			}
			if err := transport.ReadMessageHeader(prefix); err != io.EOF {
				t.Errorf("after the only request: %v", err)
			}
		}, options...)
		if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
			t.Error(err)
		}
	}
}

func TestGRPCFreesAResponseWhenItIsWritten(t *testing.T) {
	for _, bufferBytes := range []int{1000, progressBytes / 2, progressBytes + 1, 4 * progressBytes} {
		testFreeingOfAResponse(t, bufferBytes)
	}
}

func testFreeingOfAResponse(t *testing.T, bufferBytes int) {
	synctest.Test(t, func(t *testing.T) {
		sent, received := wrapperspb.Bytes(slices.Repeat([]byte("abc"), progressBytes)), wrapperspb.Bytes(nil)
		encoded, _ := proto.Marshal(sent)
		budget := admission.NewBudget(8 << 20)
		buffers := slices.Collect(slices.Chunk(mem.SliceBuffer(encoded), bufferBytes))
		response := &encodedResponse{call: new(Call),
			SliceBuffer: buffers[0], tail: buffers[1:]}
		response.memory = budget.Connection(t.Context()).NewReservation()
		if err := response.memory.Reserve(len(encoded)); err != nil {
			t.Fatal(err)
		}
		stream := callBareGRPC(t, &emptypb.Empty{}, func(stream grpc.ServerStream) { _ = stream.SendMsg(response) })
		synctest.Wait()
		if held, _ := budget.Usage(); held != len(encoded) {
			t.Errorf("%d bytes count while the client does not read", held)
		}
		err := stream.RecvMsg(received)
		synctest.Wait()
		if !proto.Equal(sent, received) || len(response.tail) != len(buffers)-1 {
			t.Errorf("buffers of %d bytes were changed or joined", bufferBytes)
		}
		if held, _ := budget.Usage(); held != 0 || err != nil {
			t.Errorf("%d bytes count after the client has read: %v", held, err)
		}
	})
}
