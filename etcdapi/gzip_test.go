package etcdapi

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

func TestDecompressedRequestsCountAgainstTheBudget(t *testing.T) {
	r, gzip := startCallRig(t), grpc.UseCompressor("gzip")
	if _, err := pb.NewKVClient(r.conn).Range(r.ctx, &pb.RangeRequest{Key: make([]byte, 5<<20)}, gzip); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		t.Errorf("more than the connection's half of the budget: %v", err)
	}
	stream, err := pb.NewWatchClient(r.conn).Watch(r.ctx, gzip)
	for i := 0; i < 100 && err == nil; i++ { // more than the budget together
		if err = stream.Send(echoRequest(100 << 10)); err == nil {
			_, err = stream.Recv()
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	r.waitForUsage("the stream holds what it held at first", func(bytes int) bool { return bytes == 0 })
}
