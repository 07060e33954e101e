package kubernetes

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/bench"
)

// bulkBytes bounds the answers that all lists of everything hold in this process. A larger one is dropped when its first
// bytes arrive, after the store has built it.
const bulkBytes = 512 << 20

// readEverything counts or lists the whole prefix, again and again until ctx ends. The store may refuse that.
func (s *step) readEverything(ctx context.Context, a *apiserver, countOnly bool) {
	all := prefixRange(s.Prefix)
	request := &pb.RangeRequest{Key: all.start, RangeEnd: all.end, CountOnly: countOnly}
	options := []grpc.CallOption{grpc.ForceCodecV2(discardingCodec{encoding.GetCodecV2(proto.Name)}), grpc.MaxCallRecvMsgSize(bulkBytes / max(s.ListsAtOnce, 1))}
	for {
		began := s.now()
		_, err := pb.NewKVClient(a.pick().conn).Range(ctx, request, options...)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil || strings.Contains(status.Convert(err).Message(), "received message larger than max"):
			s.bulkReads.Record(s.now() - began)
		default:
			s.bulkRefused.Add(1)
			bench.Sleep(ctx, progressPeriod)
		}
	}
}

// discardingCodec does not decode answers.
type discardingCodec struct{ encoding.CodecV2 }

func (discardingCodec) Unmarshal(mem.BufferSlice, any) error { return nil }
