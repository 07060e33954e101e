package etcdapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// The budget has room for about two pages, so the streams get most of theirs one at a time, through the slot.
func TestRangeStreamsWaitForMemory(t *testing.T) {
	const keys, streams = 400, 12
	s, _ := serviceWithKeys(t, routertest.NewCluster(1, 1, 1), keys, 10<<10)
	s = newKVService(s.Server) // with real pacers
	s.budget = admission.NewBudget(3<<20).WithSlot(3<<20, noMoreMemory)
	served, l := newGRPCServer(), bufconn.Listen(64<<10)
	pb.RegisterKVServer(s.calls.Registrar(served), s)
	go func() { _ = served.Serve(closableListener{l}) }()
	t.Cleanup(served.Stop)

	var clients sync.WaitGroup
	for i := range streams {
		clients.Go(func() {
			conn, _ := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithStaticStreamWindowSize(64<<10),
				grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return l.Dial() }))
			defer conn.Close()
			limit, want := int64(0), int64(keys)
			if i%2 == 1 {
				limit, want = keys-int64(i), keys-int64(i)
			}
			request := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit}
			rows, last, err := readRangeStream(t.Context(), pb.NewKVClient(conn), request)
			if err != io.EOF || rows != want || last.Count != keys || last.More != (limit > 0) || last.Header == nil {
				t.Errorf("limit %d: %d rows, count %d, more %v: %v", limit, rows, last.GetCount(), last.GetMore(), err)
			}
		})
	}
	clients.Wait()
}

// readRangeStream reads the keys of serviceWithKeys, which must arrive in order.
func readRangeStream(ctx context.Context, c pb.KVClient, r *pb.RangeRequest) (rows int64, last *pb.RangeResponse, err error) {
	stream, err := c.RangeStream(ctx, r)
	for err == nil {
		var chunk *pb.RangeStreamResponse
		if chunk, err = stream.Recv(); err != nil {
			break
		}
		last = chunk.RangeResponse
		for _, kv := range last.Kvs {
			if string(kv.Key) != fmt.Sprintf("k%04d", rows) || len(kv.Value) != 10<<10 {
				return rows, last, fmt.Errorf("got %s with %d bytes", kv.Key, len(kv.Value))
			}
			rows++
		}
	}
	return rows, last, err
}
