package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// labels names revisions in the order in which they are seen. Their numbers differ from run to run.
var labels []uint64

// text prints a message. Of a scan's own revision and of an error's text it shows only that they are there.
func text(m protoreflect.Message) string {
	var parts []string
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		f := fields.Get(i)
		if !m.Has(f) {
			continue
		}
		var s any
		switch v := m.Get(f); {
		case f.IsList() && v.List().Len() > 20:
			s = v.List().Len()
		case f.IsList():
			var all []string
			for j := range v.List().Len() {
				all = append(all, text(v.List().Get(j).Message()))
			}
			s = all
		case f.Message() != nil:
			s = text(v.Message())
		case f.FullName() == "kiloraft.v1.ScanResponse.revision" || f.Name() == "error":
			s = "set"
		case f.Name() == "revision":
			if !slices.Contains(labels, v.Uint()) {
				labels = append(labels, v.Uint())
			}
			s = fmt.Sprint("r", slices.Index(labels, v.Uint()))
		case f.Kind() == protoreflect.BytesKind && len(v.Bytes()) > 20:
			s = fmt.Sprint(len(v.Bytes()), "B#", crc32.ChecksumIEEE(v.Bytes()))
		case f.Kind() == protoreflect.BytesKind:
			s = fmt.Sprintf("%q", v.Bytes())
		default:
			s = v
		}
		parts = append(parts, fmt.Sprint(f.Name(), ":", s))
	}
	return "{" + strings.Join(parts, " ") + "}"
}

// show returns a function that prints the outcome of a call.
func show(what string) func(proto.Message, error) {
	return func(response proto.Message, err error) {
		var invalid *shard.InvalidError
		switch {
		case err == nil:
			fmt.Println(what+":", text(response.ProtoReflect()))
		case errors.As(api.Error(err), &invalid):
			fmt.Println(what+":", status.Code(err), "field", invalid.Field)
		default:
			fmt.Println(what+":", status.Code(err), "future", errors.Is(api.Error(err), shard.ErrFutureRevision))
		}
	}
}

type b = []byte

func put(key, value string) *pb.BatchOperation {
	return &pb.BatchOperation{Operation: &pb.BatchOperation_Put{Put: &pb.KeyValue{Key: b(key), Value: b(value)}}}
}

func get(key string) *pb.BatchOperation {
	return &pb.BatchOperation{Operation: &pb.BatchOperation_Get{Get: b(key)}}
}

func del(key string) *pb.BatchOperation {
	return &pb.BatchOperation{Operation: &pb.BatchOperation_Delete{Delete: b(key)}}
}

func list(operations ...*pb.BatchOperation) []*pb.BatchOperation { return operations }

func useKV(ctx context.Context, address string) {
	kv := pb.NewKVClient(must(grpc.NewClient(address, append(api.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))...)))
	first := must(kv.Put(ctx, &pb.PutRequest{Key: b("a"), Value: b("1")})).Revision
	useSingleKeys(ctx, kv, first)
	useBatches(ctx, kv)
	useRanges(ctx, kv, first)
	useLimits(ctx, kv)
}

func useSingleKeys(ctx context.Context, kv pb.KVClient, first uint64) {
	show("put")(kv.Put(ctx, &pb.PutRequest{Key: b("a"), Value: b("2")}))
	show("put of an empty value")(kv.Put(ctx, &pb.PutRequest{Key: b("\x90")}))
	for _, key := range []string{"a", "\x90", "none", ""} {
		show(fmt.Sprintf("get %q", key))(kv.Get(ctx, &pb.GetRequest{Key: b(key)}))
	}
	for i, at := range []*uint64{&first, nil, proto.Uint64(0), proto.Uint64(1 << 50), proto.Uint64(1<<64 - 1)} {
		show(fmt.Sprint("get at ", i))(kv.Get(ctx, &pb.GetRequest{Key: b("a"), Revision: at, AnyReplica: true}))
		show(fmt.Sprint("scan at ", i))(kv.Scan(ctx, &pb.ScanRequest{Revision: at, AnyReplica: true}))
	}
	for i, q := range []*pb.CasRequest{
		{Condition: &pb.CasRequest_IfValue{IfValue: b("x")}}, {Condition: &pb.CasRequest_IfAbsent{IfAbsent: true}}, {Condition: &pb.CasRequest_IfAbsent{IfAbsent: true}},
		{Condition: &pb.CasRequest_IfRevision{IfRevision: first}}, {Condition: &pb.CasRequest_IfValue{IfValue: b("v")}},
		{}, {Condition: &pb.CasRequest_IfAbsent{}}, {Condition: &pb.CasRequest_IfRevision{}},
	} {
		q.Key, q.Value = b("c"), b("v")
		show(fmt.Sprint("cas ", i))(kv.Cas(ctx, q))
	}
	show("delete")(kv.Delete(ctx, &pb.DeleteRequest{Key: b("c")}))
	show("delete again")(kv.Delete(ctx, &pb.DeleteRequest{Key: b("c")}))
	show("multi-put")(kv.MultiPut(ctx, &pb.MultiPutRequest{Pairs: []*pb.KeyValue{{Key: b("d"), Value: b("4")}, {}}}))
	show("multi-get")(kv.MultiGet(ctx, &pb.MultiGetRequest{Keys: []b{b("d"), b("c"), b("\x90"), b("d")}}))
	show("multi-get with an empty key")(kv.MultiGet(ctx, &pb.MultiGetRequest{Keys: []b{b("d"), nil}}))
}

func useBatches(ctx context.Context, kv pb.KVClient) {
	absent := []*pb.Compare{{Key: b("e"), Condition: &pb.Compare_Present{}}}
	for i, q := range []*pb.BatchRequest{
		{Compares: absent, Then: list(get("a"), put("e", "5"), del("d"), del("none"), get("f")), Otherwise: list(get("e"))},
		{Compares: absent, Then: list(put("e", "6")), Otherwise: list(get("e"))},
		{Compares: absent, Then: list(put("e", "6"))},
		{Compares: absent, Then: list(get("e")), Otherwise: list(put("f", ""))},
		{Then: list(get("a"), get("none"))},
		{Then: list(del("none"))},
		{Then: list(put("a", "x"), get("a"))},
		{Then: list(get("a"), get("a"))},
		{}, {Compares: absent}, {Then: list(&pb.BatchOperation{})}, {Then: list(put("", ""))}, {Compares: []*pb.Compare{{Key: b("a")}}, Then: list(get("a"))},
	} {
		show(fmt.Sprint("batch ", i))(kv.Batch(ctx, q))
	}
}

func useRanges(ctx context.Context, kv pb.KVClient, first uint64) {
	for i, q := range []*pb.ScanRequest{
		{}, {Limit: 2}, {Limit: 2, Reverse: true}, {KeysOnly: true, Start: b("b"), End: b("f")}, {Start: b("x"), End: b("x"), Revision: &first}, {Start: b("z"), End: b("a")}, {Revision: &first},
	} {
		show(fmt.Sprint("scan ", i))(kv.Scan(ctx, q))
	}
	for i, q := range []*pb.DeleteRangeRequest{{Start: b("b")}, {Start: b("b")}, {Start: b("b"), End: b("a")}, {}} {
		show(fmt.Sprint("delete-range ", i))(kv.DeleteRange(ctx, q))
	}
}

func useLimits(ctx context.Context, kv pb.KVClient) {
	pairs := func(count, bytes int) (q *pb.MultiPutRequest) {
		q = &pb.MultiPutRequest{}
		for i := range count {
			q.Pairs = append(q.Pairs, &pb.KeyValue{Key: fmt.Appendf(nil, "k%05d", i), Value: make(b, bytes)})
		}
		return q
	}
	for _, count := range []int{0, 10_001, 60_000, 2500} {
		show(fmt.Sprint("multi-put of ", count))(kv.MultiPut(ctx, pairs(count, 200)))
	}
	show("a page without a limit")(kv.Scan(ctx, &pb.ScanRequest{}))
	show("a page with a large limit")(kv.Scan(ctx, &pb.ScanRequest{Limit: 1 << 63, Reverse: true}))
	show("delete-range in pieces")(kv.DeleteRange(ctx, &pb.DeleteRangeRequest{}))
	show("a long key")(kv.Put(ctx, &pb.PutRequest{Key: make(b, shard.KeyBytesMax+1)}))
	show("a large value")(kv.Put(ctx, &pb.PutRequest{Key: b("a"), Value: make(b, shard.ValueBytesMax+1)}))
	show("multi-put of 24 MiB")(kv.MultiPut(ctx, pairs(24, 1<<20)))
	show("multi-put of 65 MiB")(kv.MultiPut(ctx, pairs(65, 1<<20)))
	show("a page of large values")(kv.Scan(ctx, &pb.ScanRequest{}))
	show("multi-get of 31 MiB")(kv.MultiGet(ctx, &pb.MultiGetRequest{Keys: slices.Repeat([]b{b("k00000")}, 31)}))
	show("multi-get of 33 MiB")(kv.MultiGet(ctx, &pb.MultiGetRequest{Keys: slices.Repeat([]b{b("k00000")}, 33)}))
}
