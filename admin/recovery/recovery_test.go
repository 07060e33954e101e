package recovery

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// world is a store of node 3, and what runs of its cluster.
type world struct {
	plans     []offline.Recovery
	found     NodeSearch
	known     []*pb.ShardInfo
	recovered []shard.ID
}

func (w *world) PlanRecovery([]shard.NodeID) ([]offline.Recovery, error)       { return w.plans, nil }
func (w *world) FindNodes(context.Context, []shard.NodeID) (NodeSearch, error) { return w.found, nil }
func (w *world) ListShards(context.Context, []string) ([]*pb.ShardInfo, error) { return w.known, nil }

func (w *world) Recover(_ context.Context, plans []offline.Recovery) error {
	for _, p := range plans {
		w.recovered = append(w.recovered, p.Before.ID)
	}
	return nil
}

func TestRules(t *testing.T) {
	type ids = []shard.ID
	plan := func(id shard.ID) offline.Recovery {
		return offline.Recovery{Before: shard.Descriptor{ID: id, Epoch: shard.Epoch{Version: 3}}, Old: shard.Replica{Node: 3, Role: shard.Voter}}
	}
	lost, split, majority := plan(5), plan(6), plan(7)
	split.UnappliedSplit = &offline.UnappliedSplit{Split: shard.Split{Shard: 6, Key: shard.UserKey([]byte("m")), Child: 9}, Index: 97}
	majority.MajorityRemains, majority.Others = true, []shard.Replica{{Node: 2, Role: shard.Voter}}
	known := func(id, version uint64) *pb.ShardInfo {
		return &pb.ShardInfo{Descriptor_: &pb.Descriptor{Id: id, Epoch: &pb.Epoch{Version: version, ConfVersion: 99}}}
	}
	silent, others := []string{"node 1 (last known at n1:1)", "node 2"}, []string{"n4:1"}
	usual := world{plans: []offline.Recovery{lost, majority}}
	running := world{plans: usual.plans, found: NodeSearch{Running: []string{"node 1 runs at n1:1"}}}
	alone := world{plans: usual.plans, found: NodeSearch{Silent: silent}}
	behind := world{plans: []offline.Recovery{lost, plan(8), plan(9)}, found: NodeSearch{Others: others}, known: []*pb.ShardInfo{known(5, 4), known(8, 3)}}
	left, right, committing := plan(10), plan(11), plan(10)
	left.MergesWith, right.MergesWith, committing.MergesWith = 11, 10, 11
	committing.UnappliedMerge = &offline.UnappliedMerge{Right: 11, Index: 97}
	left.Before.Span, right.Before.Span = shard.Span{Start: []byte("\x02a"), End: []byte("\x02m")}, shard.Span{Start: []byte("\x02m"), End: []byte("\x02z")}
	merging := world{plans: []offline.Recovery{lost, left, right}}
	merged := world{plans: merging.plans, found: behind.found, known: []*pb.ShardInfo{known(10, 4)}}
	merged.known[0].Descriptor_.Start, merged.known[0].Descriptor_.End = left.Before.Span.Start, right.Before.Span.End
	for _, c := range []struct {
		name      string
		world     world
		request   Request
		destroyed bool
		recovered ids
		refusal   *Refusal // with a part of the text
	}{
		{name: "only what has lost its majority", world: usual, recovered: ids{5}},
		{name: "a majority", world: usual, request: Request{Shards: ids{7}}, refusal: &Refusal{MajorityMayRemain, ids{7}, "on nodes 2, 3 are not listed"}},
		{name: "a majority, by force", world: usual, request: Request{Shards: ids{7}, Force: true}, recovered: ids{7}},
		{name: "another shard", world: usual, request: Request{Shards: ids{5, 8}}, refusal: &Refusal{NoReplica, nil, "shard 8"}},
		{name: "nothing lost", world: world{plans: usual.plans[1:]}, refusal: &Refusal{NothingLost, nil, "none of the 1 shard"}},
		{name: "a node runs", world: running, refusal: &Refusal{LostNodeRuns, nil, "node 1 runs at n1:1"}},
		{name: "a node runs, by force", world: running, request: Request{Shards: ids{5}, Force: true}, recovered: ids{5}},
		{name: "force without shards", world: running, request: Request{Force: true}, refusal: &Refusal{LostNodeRuns, nil, ""}},
		{name: "silence", world: alone, refusal: &Refusal{LossUnproven, nil, "a node may be running at a new address"}},
		{name: "silence, and destroyed disks", world: alone, destroyed: true, recovered: ids{5}},
		{name: "silence, and another node answers", world: world{plans: usual.plans, found: NodeSearch{Silent: silent, Others: others}}, recovered: ids{5}},
		{name: "an unapplied split", world: world{plans: []offline.Recovery{split}}, refusal: &Refusal{StoreLacksSplit, nil, split.Refusal().Error()}},
		{name: "an unapplied split in one of two", world: world{plans: []offline.Recovery{lost, split}}, refusal: &Refusal{StoreLacksSplit, ids{5}, split.Refusal().Error()}},
		{name: "a merge", world: merging, recovered: ids{5, 10, 11}},
		{name: "half a merge, by force", world: merging, request: Request{Shards: ids{5, 11}, Force: true}, refusal: &Refusal{StoreLacksSplit, ids{5}, "without shard 10"}},
		{name: "an unapplied merge", world: world{plans: []offline.Recovery{lost, committing, right}}, refusal: &Refusal{StoreLacksSplit, ids{5}, "merges shard 11 into it"}},
		{name: "a later merge", world: merged, refusal: &Refusal{StoreLacksSplit, ids{5}, "has merged its neighbour into it since"}},
		{name: "an absorbed shard", world: merged, request: Request{Shards: ids{11}}, refusal: &Refusal{StoreLacksSplit, nil, "its keys begin in shard 10"}},
		{name: "a later split", world: behind, refusal: &Refusal{StoreLacksSplit, ids{8, 9}, "shard 5 cannot be recovered from this store: the cluster has split it since, " +
			"and clients would not find it; recover it from a store where its epoch has version 4, which is 3 here"}},
	} {
		p, err := Prepare(t.Context(), &c.world, &c.world, c.request)
		if err == nil {
			err = p.Execute(t.Context(), c.destroyed)
		}
		got, refused := errors.AsType[*Refusal](err)
		if want := c.refusal; !slices.Equal(c.world.recovered, c.recovered) || want == nil && err != nil ||
			want != nil && (!refused || got.Rule != want.Rule || !slices.Equal(got.Shards, want.Shards) || !strings.Contains(got.text, want.text)) {
			t.Errorf("%s: recovered %v: %#v", c.name, c.world.recovered, err)
		}
	}
}

// oneKey is a copy with one key at revision 20, and a cluster that has the key at another revision.
type oneKey struct {
	current shard.Revision // 0: the cluster has no value
	writes  []client.Condition
}

func (*oneKey) Identity() (storage.Identity, error) {
	return storage.Identity{Cluster: shard.ClusterID{7}}, nil
}

func (*oneKey) UserKeys([]byte) ([]shard.Row, []byte, error) {
	return []shard.Row{{Key: shard.UserKey([]byte("k")), Revision: 20}}, nil, nil
}

func (k *oneKey) Get(context.Context, []byte, ...client.CallOption) (client.KeyValue, error) {
	if k.current == 0 {
		return client.KeyValue{}, client.ErrNotFound
	}
	return client.KeyValue{Revision: k.current}, nil
}

func (k *oneKey) CompareAndSwap(_ context.Context, _ []byte, c client.Condition, _ []byte, _ ...client.CallOption) (client.SwapResult, error) {
	k.writes = append(k.writes, c)
	return client.SwapResult{Swapped: true}, nil
}

func TestRestore(t *testing.T) {
	own, other := shard.ClusterID{7}, shard.ClusterID{8}
	if _, err := NewRestore(&oneKey{}, &pb.InfoResponse{ClusterId: other[:]}); err == nil {
		t.Error("a copy of another cluster is accepted")
	}
	for current, want := range map[shard.Revision][]client.Condition{0: {client.IfAbsent()}, 19: {client.IfRevision(19)}, 20: nil, 21: nil} {
		k := &oneKey{current: current}
		for _, dryRun := range []bool{true, false} {
			r, _ := NewRestore(k, &pb.InfoResponse{ClusterId: own[:]})
			if err := r.Run(t.Context(), k, time.Minute, dryRun); err != nil || r.Compared != 1 || len(r.Newer) != len(want) {
				t.Errorf("revision %d: %+v, %v", current, r, err)
			}
		}
		if !reflect.DeepEqual(k.writes, want) {
			t.Errorf("revision %d: written with %+v", current, k.writes)
		}
	}
}

// lostLease is oneKey with a lease that neither side knows.
type lostLease struct{ oneKey }

func (*lostLease) AllUserKeys([]byte) ([]shard.Row, []byte, error) {
	return []shard.Row{{Key: shard.UserKey([]byte("k")), Revision: 20, KeyMeta: shard.KeyMeta{Lease: 0x7a}}}, nil, nil
}

func (*lostLease) LeaseTTL(shard.LeaseID) (time.Duration, error) { return 0, nil }

func (*lostLease) TimeToLive(context.Context, client.LeaseID) (client.Lease, error) {
	return client.Lease{}, client.ErrLeaseNotFound
}

func TestRestoreListsAKeyWhoseLeaseIsUnknown(t *testing.T) {
	k := &lostLease{}
	r := &Restore{source: k}
	err := r.Run(t.Context(), k, time.Minute, false)
	if err != nil || len(k.writes) != 0 || len(r.Newer) != 1 || !strings.Contains(r.Newer[0].LeftOut, "7a") {
		t.Errorf("%+v, %v", r, err)
	}
}
