package debug

import (
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// serveChecks serves a cluster whose node 1 leads shard 5. Each of the given checks is the report
// of one replica; nil is a replica whose node does not answer.
func serveChecks(t *testing.T, index uint64, beginErr error, checks ...*kiloraftpb.ReplicaCheck) string {
	var address string
	info := &kiloraftpb.ShardInfo{LeaderNode: 1, Descriptor_: &kiloraftpb.Descriptor{Id: 5, Start: []byte{shard.UserKeyspace}, End: []byte{shard.UserKeyspace + 1}}}
	for i, k := range checks {
		id := uint64(i + 1)
		info.Descriptor_.Replicas = append(info.Descriptor_.Replicas, &kiloraftpb.Replica{Id: id, Node: id, Role: uint32(shard.Voter)})
		if k != nil {
			info.Replicas = append(info.Replicas, &kiloraftpb.ReplicaInfo{Replica: id, Node: id, Leading: id == 1, Check: k})
		}
	}
	address = clitest.Serve(t, &clitest.Cluster{
		Node:   1,
		Shards: []*kiloraftpb.ShardInfo{info},
		OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
			return &kiloraftpb.ListNodesResponse{Nodes: []*kiloraftpb.NodeInfo{{Id: 1, Address: address}}}, nil
		},
		OnCheckShard: func(q *kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
			if q.GetShard() != 5 {
				t.Errorf("shard %d is checked", q.GetShard())
			}
			return &kiloraftpb.CheckShardResponse{Index: index}, beginErr
		},
	})
	return address
}

// The meta shard may be written while its replicas are compared. Then it is checked again.
func TestDebugCheckMeetsAWrite(t *testing.T) {
	var address string
	checks := uint64(0)
	address = clitest.Serve(t, &clitest.Cluster{
		Node: 1,
		OnListShards: func(*kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
			check := &kiloraftpb.ReplicaCheck{Index: checks, State: "same"}
			if checks < 3 {
				check = &kiloraftpb.ReplicaCheck{Index: checks, State: "not compared", Reason: replica.ReasonOtherIndex}
			}
			return &kiloraftpb.ListShardsResponse{Shards: []*kiloraftpb.ShardInfo{{LeaderNode: 1,
				Descriptor_: &kiloraftpb.Descriptor{Id: 1, Start: []byte{shard.SystemKeyspace}, End: []byte{shard.UserKeyspace}, Replicas: []*kiloraftpb.Replica{{Id: 1, Node: 1}}},
				Replicas:    []*kiloraftpb.ReplicaInfo{{Replica: 1, Node: 1, Leading: true, Check: check}}}}}, nil
		},
		OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
			return &kiloraftpb.ListNodesResponse{Nodes: []*kiloraftpb.NodeInfo{{Id: 1, Address: address}}}, nil
		},
		OnCheckShard: func(*kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
			checks++
			return &kiloraftpb.CheckShardResponse{Index: checks}, nil
		},
	})
	if r := (clitest.Command{}).Run(t, "debug", "check", "--all", "--endpoints", address); r.Code != cli.ExitDone || checks != 3 || !strings.Contains(r.Stdout, "same") {
		t.Errorf("after %d checks: %+v", checks, r)
	}
}

// A check whose results will not come is made again. One that is only slow is not, nor one that has found a difference.
func TestDebugCheckIsInterrupted(t *testing.T) {
	type info = kiloraftpb.ShardInfo
	for _, c := range []struct {
		name    string
		change  func(*info) // the first report of the first check, in which both replicas wait
		checks  uint64
		verdict string
	}{
		{"new leader", func(s *info) { s.Term++ }, 2, "same"},
		{"split", func(s *info) { s.Descriptor_.Epoch.Version++ }, 2, "same"},
		{"snapshot or restart", func(s *info) { s.Replicas[1].Check = nil }, 2, "same"},
		{"slow digest", func(*info) {}, 1, "same"},
		{"slow follower", func(s *info) { s.Replicas[1].Check, s.Replicas[1].Applied = nil, 0 }, 1, "same"},
		{"difference", func(s *info) { s.Term, s.Replicas[1].Check.State = s.Term+1, "differs" }, 1, "differs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var address string
			var checks, reports atomic.Uint64
			address = clitest.Serve(t, &clitest.Cluster{
				Node: 1,
				OnListShards: func(*kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
					d := &kiloraftpb.Descriptor{Id: 5, Epoch: &kiloraftpb.Epoch{Version: 1}}
					s, index := &info{LeaderNode: 1, Term: 7, Descriptor_: d}, checks.Load()
					for _, id := range []uint64{1, 2} {
						d.Replicas = append(d.Replicas, &kiloraftpb.Replica{Id: id, Node: id})
						s.Replicas = append(s.Replicas, &kiloraftpb.ReplicaInfo{Replica: id, Node: id, Applied: index,
							Check: &kiloraftpb.ReplicaCheck{Index: index, State: "same"}})
					}
					if index == 1 && reports.Add(1) == 1 {
						s.Replicas[0].Check.State, s.Replicas[1].Check.State = "waiting", "waiting"
						c.change(s)
					}
					return &kiloraftpb.ListShardsResponse{Shards: []*info{s}}, nil
				},
				OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
					return &kiloraftpb.ListNodesResponse{Nodes: []*kiloraftpb.NodeInfo{{Id: 1, Address: address}}}, nil
				},
				OnCheckShard: func(*kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
					return &kiloraftpb.CheckShardResponse{Index: checks.Add(1)}, nil
				},
			})
			r := clitest.Command{}.Run(t, "debug", "check", "5", "-o", "json", "--endpoints", address)
			if checks.Load() != c.checks || !strings.Contains(r.Stdout, `"verdict": "`+c.verdict+`"`) {
				t.Errorf("after %d checks: %+v", checks.Load(), r)
			}
		})
	}
}

// The first shard takes longer than the timeout and than the first line of progress. The others pass it.
func TestDebugCheckOfLargeShards(t *testing.T) {
	cputest.Long(t)
	const shards = 9
	var address string
	var mu sync.Mutex
	ends, most := map[uint64]time.Time{}, 0 // of the checks that are under way
	address = clitest.Serve(t, &clitest.Cluster{
		Node: 1,
		OnListShards: func(q *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
			mu.Lock()
			defer mu.Unlock()
			list, check := new(kiloraftpb.ListShardsResponse), &kiloraftpb.ReplicaCheck{Index: 1, State: "computing"}
			if time.Now().After(ends[q.Id]) {
				check.State = "same"
				delete(ends, q.Id)
			}
			for id := uint64(1); id <= shards; id++ {
				if q.Id == 0 || q.Id == id {
					list.Shards = append(list.Shards, &kiloraftpb.ShardInfo{LeaderNode: 1,
						Descriptor_: &kiloraftpb.Descriptor{Id: id, Replicas: []*kiloraftpb.Replica{{Id: 1, Node: 1}}},
						Replicas:    []*kiloraftpb.ReplicaInfo{{Replica: 1, Node: 1, Check: check}}})
				}
			}
			return list, nil
		},
		OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
			return &kiloraftpb.ListNodesResponse{Nodes: []*kiloraftpb.NodeInfo{{Id: 1, Address: address}}}, nil
		},
		OnCheckShard: func(q *kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
			mu.Lock()
			defer mu.Unlock()
			ends[q.Shard] = time.Now().Add(4 * time.Second / time.Duration(q.Shard))
			most = max(most, len(ends))
			return &kiloraftpb.CheckShardResponse{Index: 1}, nil
		},
	})
	command := clitest.Command{Env: map[string]string{"KILORAFT_TIMEOUT": "2s"}}
	r := command.Run(t, "debug", "check", "--all", "-o", "json", "--endpoints", address)
	var records []checkRecord
	if err := json.Unmarshal([]byte(r.Stdout), &records); err != nil || len(records) != shards {
		t.Fatalf("%v: %+v", err, r)
	}
	mu.Lock()
	defer mu.Unlock()
	if r.Code != cli.ExitDone || records[0].Shard != 1 || most != concurrentChecks ||
		!strings.Contains(r.Stderr, " of 9 shards") {
		t.Errorf("%d at once: %+v", most, r)
	}
}

func TestDebugCheck(t *testing.T) {
	same := &kiloraftpb.ReplicaCheck{Index: 40, State: "same", Digest: []byte("abcd"), Versions: 1200, Bytes: 2048}
	differs := &kiloraftpb.ReplicaCheck{Index: 40, State: "differs", Digest: []byte("other"), Differs: true}
	passed := &kiloraftpb.ReplicaCheck{Index: 40, State: "not compared", Reason: "the replica was replaced by a snapshot"}
	later := &kiloraftpb.ReplicaCheck{Index: 41, State: "same", Digest: []byte("abcd")}
	early := &kiloraftpb.ReplicaCheck{Index: 39, State: "same", Digest: []byte("old")}
	computing := &kiloraftpb.ReplicaCheck{Index: 40, State: "computing"}
	for _, c := range []struct {
		name    string
		checks  []*kiloraftpb.ReplicaCheck
		verdict string
		message string
	}{
		{"same", []*kiloraftpb.ReplicaCheck{same, same, later}, "same", ""},
		{"one differs", []*kiloraftpb.ReplicaCheck{same, differs, passed}, "differs", "replicas that differ"},
		{"one is passed over", []*kiloraftpb.ReplicaCheck{same, passed}, "incomplete", "not compared on all replicas"},
		{"one is silent", []*kiloraftpb.ReplicaCheck{same, nil}, "incomplete", "not compared on all replicas"},
		{"one is behind", []*kiloraftpb.ReplicaCheck{same, early}, "incomplete", "not compared on all replicas"},
		{"one takes longer", []*kiloraftpb.ReplicaCheck{same, computing}, "incomplete", "not compared on all replicas"},
	} {
		t.Run(c.name, func(t *testing.T) {
			address := serveChecks(t, 40, nil, c.checks...)
			r := clitest.Command{}.Run(t, "debug", "check", "5", "-o", "json", "--endpoints", address, "--timeout", "400ms")
			want := cli.ExitDone
			if c.message != "" {
				want = cli.ExitFailed
			}
			if r.Code != want || !strings.Contains(r.Stderr, c.message) || !strings.Contains(r.Stdout, `"verdict": "`+c.verdict+`"`) {
				t.Errorf("%+v", r)
			}
		})
	}
	r := clitest.Command{}.Run(t, "debug", "check", "--all", "--endpoints", serveChecks(t, 40, nil, same, differs))
	if !strings.Contains(r.Stdout, "1 (leader)") || !strings.Contains(r.Stdout, "differs") || !strings.Contains(r.Stdout, "1,200") || r.Code != cli.ExitFailed {
		t.Errorf("%+v", r)
	}
	r = clitest.Command{}.Run(t, "debug", "check", "5", "--endpoints", serveChecks(t, 0, shard.ErrUnavailable, same), "--timeout", "300ms")
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stdout, "incomplete") {
		t.Errorf("a leader that does not answer: %+v", r)
	}
	r = clitest.Command{}.Run(t, "debug", "check", "6", "--endpoints", serveChecks(t, 40, nil, same))
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stdout, "shard 6 does not exist") {
		t.Errorf("an unknown shard: %+v", r)
	}
	for _, args := range [][]string{{}, {"5", "--all"}, {"0"}, {"five"}} {
		clitest.Command{}.Run(t, append([]string{"debug", "check"}, args...)...).Fails(t, cli.ExitUsage)
	}
}
