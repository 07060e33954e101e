package admin

import (
	"errors"
	"math"
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// viewOfFiveShards has four nodes, and these shards:
//
//	shard  start     nodes  bytes  reads  writes
//	1      (system)  1 2 3  10
//	2                1 2 3  30     5      1
//	5      a/m       1 2 4  30     9             node 4 lags
//	3      a0        1 2 3  70            8
//	4      b         2 3 4                       no leader
func viewOfFiveShards() *clusterView {
	v := newView(4, nil, nil, 1)
	v.directory, v.reports[1].Replicas = nil, nil
	add := func(id uint64, span shard.Span, leader *pb.ReplicaInfo, nodes ...uint64) {
		d := &pb.Descriptor{Id: id, Start: span.Start, End: span.End, Epoch: &pb.Epoch{Version: 1, ConfVersion: 1}}
		for _, node := range nodes {
			d.Replicas = append(d.Replicas, &pb.Replica{Id: node, Node: node, Role: uint32(shard.Voter)})
		}
		v.directory = append(v.directory, d)
		if leader != nil {
			leader.Shard, leader.Descriptor_, leader.Replica, leader.Node, leader.Leading, leader.Term = id, d, 1, 1, true, 1
			leader.Progress = []*pb.MemberProgress{{Replica: 2, Active: true}, {Replica: 3, Active: true}}
			v.reports[1].Replicas = append(v.reports[1].Replicas, leader)
		}
	}
	key := func(text string) []byte { return shard.UserKey([]byte(text)) }
	add(1, shard.SystemSpan(), &pb.ReplicaInfo{Bytes: 10}, 1, 2, 3)
	add(2, shard.Span{Start: key(""), End: key("a/m")}, &pb.ReplicaInfo{Bytes: 30, ReadsPerSecond: 5, WritesPerSecond: 1}, 1, 2, 3)
	add(5, shard.Span{Start: key("a/m"), End: key("a0")}, &pb.ReplicaInfo{Bytes: 30, ReadsPerSecond: 9}, 1, 2, 4)
	add(3, shard.Span{Start: key("a0"), End: key("b")}, &pb.ReplicaInfo{Bytes: 70, WritesPerSecond: 8}, 1, 2, 3)
	add(4, shard.Span{Start: key("b"), End: shard.UserSpan().End}, nil, 2, 3, 4)
	return v
}

func TestListShardsSelectsOrdersAndPages(t *testing.T) {
	for name, c := range map[string]struct {
		request *pb.ListShardsRequest
		want    []uint64
		total   uint64
	}{
		"all":                          {&pb.ListShardsRequest{}, []uint64{1, 2, 5, 3, 4}, 5},
		"an ID":                        {&pb.ListShardsRequest{Id: 5}, []uint64{5}, 1},
		"a key":                        {&pb.ListShardsRequest{Key: []byte("a/")}, []uint64{2}, 1},
		"a prefix that ends at a0":     {&pb.ListShardsRequest{Prefix: []byte("a/")}, []uint64{2, 5}, 2},
		"a prefix that is a border":    {&pb.ListShardsRequest{Prefix: []byte("a/m")}, []uint64{5}, 1},
		"a prefix without an end":      {&pb.ListShardsRequest{Prefix: []byte("\xff")}, []uint64{4}, 1},
		"a node":                       {&pb.ListShardsRequest{Node: 4}, []uint64{5, 4}, 2},
		"under-replicated":             {&pb.ListShardsRequest{UnderReplicated: true}, []uint64{5, 4}, 2},
		"all conditions hold":          {&pb.ListShardsRequest{Prefix: []byte("a"), Node: 3}, []uint64{2, 3}, 2},
		"by bytes, and then by key":    {&pb.ListShardsRequest{Order: "bytes"}, []uint64{3, 2, 5, 1, 4}, 5},
		"by reads":                     {&pb.ListShardsRequest{Order: "reads", Limit: 2}, []uint64{5, 2}, 5},
		"by writes":                    {&pb.ListShardsRequest{Order: "writes", Limit: 2}, []uint64{3, 2}, 5},
		"a page":                       {&pb.ListShardsRequest{Offset: 2, Limit: 2}, []uint64{5, 3}, 5},
		"the last page":                {&pb.ListShardsRequest{Offset: 4, Limit: math.MaxUint64}, []uint64{4}, 5},
		"a page behind the last shard": {&pb.ListShardsRequest{Offset: math.MaxUint64, Limit: 2}, nil, 5},
		"none":                         {&pb.ListShardsRequest{Node: 9}, nil, 0},
	} {
		r := viewOfFiveShards().listShards(c.request)
		var got []uint64
		for _, sh := range r.Shards {
			got = append(got, sh.Descriptor_.Id)
		}
		if !slices.Equal(got, c.want) || r.Total == nil || *r.Total != c.total {
			t.Errorf("%s: shards %v of %d, want %v of %d", name, got, r.GetTotal(), c.want, c.total)
		}
	}
}

func TestListShardsMarksWhatStatusCounts(t *testing.T) {
	v := viewOfFiveShards()
	if listed, counted := v.listShards(&pb.ListShardsRequest{UnderReplicated: true}).GetTotal(), v.status().UnderReplicated; listed != counted {
		t.Errorf("%d shards are listed as under-replicated, and the status counts %d", listed, counted)
	}
}

func TestListShardsRefusesAnUnknownOrder(t *testing.T) {
	_, err := new(Service).ListShards(t.Context(), &pb.ListShardsRequest{Order: "size"})
	if refusal, ok := errors.AsType[*shard.InvalidError](err); !ok || refusal.Field != "order" {
		t.Errorf("got %v, want an invalid order", err)
	}
}
