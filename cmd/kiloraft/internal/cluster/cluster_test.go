package cluster

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestStatus(t *testing.T) {
	f := &clitest.Cluster{OnStatus: func() (*kiloraftpb.StatusResponse, error) { return clitest.HealthyStatus(), nil }}
	address := clitest.Serve(t, f)
	var got map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "status", "-o", "json", "--endpoints", address), &got)
	for field, want := range map[string]any{"healthy": true, "nodes": 2.0, "nodes_live": 2.0, "shards": 9.0, "under_replicated": 0.0, "leaderless": 0.0,
		"revision": 18204551.0, "compacted_revision": 17000000.0, "cluster": "30313233-3435-3637-3839-616263646566"} {
		if got[field] != want {
			t.Errorf("%s is %v, want %v", field, got[field], want)
		}
	}
	if problems, ok := got["problems"].([]any); !ok || len(problems) != 0 {
		t.Errorf("problems are %v, want an empty list", got["problems"])
	}
	r := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": address}}.Run(t, "status")
	for _, want := range []string{"healthy   2 of 2 nodes live, 9 shards, all with a leader", "revision 18204551, compacted 17000000   1.8 GiB in 1,204,113 keys (estimates)",
		"NODE  ADDRESS         LIVE  STATE                    SHARDS  LEADERS  DATA     RAFT LOG  UPTIME  VERSION\n1     127.0.0.1:7400  yes   serving                  9       5        1.0 GiB  61.0 MiB  2m 10s  0.1.0\n2     127.0.0.1:7402  no    not answering for 1m 5s  –"} {
		if !strings.Contains(r.Stdout, want) {
			t.Errorf("no %q in\n%s", want, r.Stdout)
		}
	}
	if strings.Contains(r.Stdout, "\x1b") {
		t.Error("colours where there is no terminal")
	}
}

func TestStatusDegraded(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnStatus: func() (*kiloraftpb.StatusResponse, error) {
		s := clitest.HealthyStatus()
		s.Healthy, s.NodesLive, s.UnderReplicated, s.Problems = false, 1, 9, []string{"node 2 is not answering since 2m 10s"}
		return s, nil
	}})
	r := clitest.Command{}.Run(t, "status", "--endpoints", address)
	if r.Code != cli.ExitDone || !strings.HasPrefix(r.Stdout, "degraded  1 of 2 nodes live, all 9 shards serve, 9 with too few caught-up voters\n          node 2 is not answering") {
		t.Errorf("status: %+v", r)
	}
}

func TestStatusWait(t *testing.T) {
	var asked atomic.Int64
	f := &clitest.Cluster{OnStatus: func() (*kiloraftpb.StatusResponse, error) {
		s := clitest.HealthyStatus()
		switch asked.Add(1) {
		case 1:
			return nil, shard.ErrUnavailable
		case 2:
			s.Leaderless = 3
		case 3:
			s.UnderReplicated = 1
		}
		return s, nil
	}}
	// The first endpoint does not answer.
	endpoints := porttest.Reserve(t) + "," + clitest.Serve(t, f)
	var got map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "status", "--wait", "-o", "json", "--endpoints", endpoints), &got)
	if asked.Load() != 4 || got["healthy"] != true {
		t.Errorf("returned after %d requests with %v", asked.Load(), got)
	}
}

func TestStatusWaitGivesUp(t *testing.T) {
	never := clitest.Serve(t, &clitest.Cluster{OnStatus: func() (*kiloraftpb.StatusResponse, error) {
		s := clitest.HealthyStatus()
		s.Healthy, s.Leaderless = false, 4
		return s, nil
	}})
	r := clitest.Command{}.Run(t, "status", "--wait", "--timeout", "300ms", "--endpoints", never)
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "timed out after 300ms (--timeout): 2 of 2 nodes are live, 4 of 9 shards have no leader") || !strings.HasPrefix(r.Stdout, "outage    2 of 2 nodes live, 4 of 9 shards cannot serve\n") {
		t.Errorf("a cluster that stays degraded: %+v", r)
	}
	if r := (clitest.Command{}).Run(t, "status", "--endpoints", never); r.Code != cli.ExitFailed || r.Stderr != "" {
		t.Errorf("shards that cannot serve: %+v", r)
	}
	dead := porttest.Reserve(t)
	r = clitest.Command{}.Run(t, "status", "--wait", "--timeout", "300ms", "--endpoints", dead)
	if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.Contains(r.Stderr, "timed out after 300ms (--timeout): "+dead+" does not serve: connection refused") {
		t.Errorf("a cluster that is not there: %+v", r)
	}
}

func TestEndpointsAreTriedInTurn(t *testing.T) {
	dead, refusing := porttest.Reserve(t), clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
		return nil, shard.ErrUnavailable
	}})
	answering := clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
		return &kiloraftpb.ListNodesResponse{Nodes: clitest.HealthyStatus().NodeInfos}, nil
	}})
	var nodes []map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "node", "list", "-o", "json", "--endpoints", dead+","+refusing+","+answering), &nodes)
	if len(nodes) != 2 || nodes[0]["id"] != 1.0 || nodes[0]["address"] != "127.0.0.1:7400" || nodes[0]["live"] != true || nodes[0]["shards"] != 9.0 ||
		nodes[0]["leaders"] != 5.0 || nodes[0]["bytes"] != 1073741824.0 || nodes[1]["live"] != false {
		t.Errorf("node list: %v", nodes)
	}
	r := clitest.Command{}.Run(t, "node", "list", "--endpoints", dead+","+refusing)
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "kiloraft: node list: no endpoint serves: "+dead+": connection refused; "+refusing+": unavailable") {
		t.Errorf("without an endpoint that answers: %+v", r)
	}
}

func TestNodeShow(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
		nodes := clitest.HealthyStatus().NodeInfos
		nodes[1].Outlook = "its 9 replicas will be replaced in 2m50s"
		return &kiloraftpb.ListNodesResponse{Nodes: nodes}, nil
	}})
	if r := (clitest.Command{}).Run(t, "node", "show", "2", "--endpoints", address); r.Code != cli.ExitDone || strings.Contains(r.Stdout, "\n1 ") || !strings.Contains(r.Stdout, "\noutlook   its 9 replicas") || strings.Contains(r.Stdout, "disk") {
		t.Errorf("%+v", r)
	}
	var got map[string]any
	if clitest.ReadJSON(t, clitest.Command{}.Run(t, "node", "show", "1", "-o", "json", "--endpoints", address), &got); got["id"] != 1.0 {
		t.Errorf("%v", got)
	}
	if r := (clitest.Command{}).Run(t, "node", "show", "7", "--endpoints", address); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "there is no node 7") {
		t.Errorf("%+v", r)
	}
}

// An endpoint that serves without the meta shard says more than others that do not answer.
func TestNoMajority(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnSettings: func() (*kiloraftpb.ListSettingsResponse, error) {
		return nil, &shard.NotLeaderError{Shard: shard.MetaID}
	}})
	r := clitest.Command{}.Run(t, "settings", "list", "--endpoints", porttest.Reserve(t)+","+address+","+porttest.Reserve(t))
	if r.Code != cli.ExitFailed || r.Stderr != "kiloraft: settings list: the meta shard has no known leader: a majority of its replicas must be up; see `kiloraft doctor`\n" {
		t.Errorf("%+v", r)
	}
}

func TestErrorsAreAnswers(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) { return nil, errors.New("a bug") }})
	r := clitest.Command{}.Run(t, "node", "list", "--endpoints", address+","+porttest.Reserve(t))
	if r.Code != cli.ExitFailed || strings.Contains(r.Stderr, "code =") || !strings.Contains(r.Stderr, "a bug") {
		t.Errorf("an internal error: %+v", r)
	}
	empty := clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) { return &kiloraftpb.ListNodesResponse{}, nil }})
	if r := (clitest.Command{}).Run(t, "node", "list", "-o", "json", "--endpoints", empty); r.Stdout != "[]\n" {
		t.Errorf("an empty list: %+v", r)
	}
}

func fakeShards() []*kiloraftpb.ShardInfo {
	return []*kiloraftpb.ShardInfo{
		{LeaderNode: 1, Term: 4, Descriptor_: &kiloraftpb.Descriptor{Id: 1, Start: []byte{shard.SystemKeyspace}, End: []byte{shard.SystemKeyspace + 1},
			Epoch: &kiloraftpb.Epoch{Version: 1, ConfVersion: 3}, Replicas: []*kiloraftpb.Replica{{Id: 1, Node: 1, Role: 1}}}},
		{LeaderNode: 2, Term: 6, Keys: 1500, Bytes: 2 << 20, Revision: 77,
			Descriptor_: &kiloraftpb.Descriptor{Id: 2, Start: []byte{shard.UserKeyspace}, End: []byte{shard.UserKeyspace, 'm', 0},
				Epoch: &kiloraftpb.Epoch{Version: 2, ConfVersion: 5}, Replicas: []*kiloraftpb.Replica{{Id: 1, Node: 2, Role: 1}, {Id: 4, Node: 3, Role: 2}}},
			Replicas: []*kiloraftpb.ReplicaInfo{{Node: 2, Replica: 1, Term: 6, Leading: true, First: 11, Last: 90, Commit: 90, Applied: 89, LogBytes: 2048}, {Node: 3, Replica: 4, Stopped: "checksum"}}},
		{Descriptor_: &kiloraftpb.Descriptor{Id: 3, Start: []byte{shard.UserKeyspace, 'm', 0}, End: []byte{shard.UserKeyspace + 1}, Epoch: &kiloraftpb.Epoch{Version: 2, ConfVersion: 1}}},
	}
}

func serveShards(t *testing.T) string {
	return clitest.Serve(t, &clitest.Cluster{
		OnListShards: func(q *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
			all := fakeShards()
			switch {
			case q.GetId() > 3:
				return &kiloraftpb.ListShardsResponse{}, nil
			case q.GetId() > 0:
				return &kiloraftpb.ListShardsResponse{Shards: all[q.GetId()-1:][:1]}, nil
			case string(q.GetKey()) == "zebra\x00":
				return &kiloraftpb.ListShardsResponse{Shards: all[2:]}, nil
			case len(q.GetKey()) > 0:
				return &kiloraftpb.ListShardsResponse{Shards: all[1:2]}, nil
			}
			return &kiloraftpb.ListShardsResponse{Shards: all}, nil
		},
		OnTransfer: func(q *kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error) {
			if q.GetTargetNode() == 77 {
				return nil, &shard.InvalidError{Field: "node", Reason: "77 has no voter of this shard"}
			}
			return &kiloraftpb.TransferLeaderResponse{LeaderNode: q.GetTargetNode(), Term: 10 + q.GetShard()}, nil
		},
	})
}

func TestShardList(t *testing.T) {
	address := serveShards(t)
	var list []map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "shard", "list", "-o", "json", "--endpoints", address), &list)
	if len(list) != 3 || list[0]["keyspace"] != "system" || list[0]["start"] != "" || list[0]["end"] != "" {
		t.Fatalf("shard list: %v", list)
	}
	second := list[1]
	for field, want := range map[string]any{"id": 2.0, "start": "", "end": `m\x00`, "leader": 2.0, "keys": 1500.0, "bytes": 2097152.0, "keyspace": "user"} {
		if second[field] != want {
			t.Errorf("%s is %v, want %v", field, second[field], want)
		}
	}
	if epoch := second["epoch"].(map[string]any); epoch["version"] != 2.0 || epoch["conf_version"] != 5.0 {
		t.Errorf("epoch: %v", epoch)
	}
	replicas := second["replicas"].([]any)
	if last := replicas[1].(map[string]any); len(replicas) != 2 || last["node"] != 3.0 || last["replica"] != 4.0 || last["role"] != "learner" {
		t.Errorf("replicas: %v", replicas)
	}
	if none, ok := list[2]["replicas"].([]any); !ok || len(none) != 0 {
		t.Errorf("no replicas are %v, want an empty list", list[2]["replicas"])
	}
	r := clitest.Command{}.Run(t, "shard", "list", "--endpoints", address)
	want := `SHARD  START     END       EPOCH  LEADER  NODES         KEYS   DATA
1      (system)  (system)  1.3    1       1             –      0 B
2      –         m\x00     2.5    2       2, 3 learner  1,500  2.0 MiB
3      m\x00     –         2.1    none                  0      0 B
`
	if r.Stdout != want {
		t.Errorf("shard list:\n%s\nwant\n%s", r.Stdout, want)
	}
}

func TestShardShow(t *testing.T) {
	address := serveShards(t)
	var got map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "shard", "show", "2", "-o", "json", "--endpoints", address), &got)
	details := got["replica_details"].([]any)
	if got["id"] != 2.0 || len(details) != 2 || details[0].(map[string]any)["applied_index"] != 89.0 || details[1].(map[string]any)["stopped"] != "checksum" {
		t.Errorf("shard show: %v", got)
	}
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "shard", "show", "--key", `zebra\x00`, "-o", "json", "--endpoints", address), &got)
	if got["id"] != 3.0 {
		t.Errorf("shard show --key: %v", got)
	}
	if r := (clitest.Command{}).Run(t, "shard", "show", "2", "--endpoints", address); !strings.Contains(r.Stdout, "leader\n") || !strings.Contains(r.Stdout, "stopped: checksum") {
		t.Errorf("shard show: %+v", r)
	}
	if r := (clitest.Command{}).Run(t, "shard", "show", "9", "--endpoints", address); r.Code != cli.ExitFailed || r.Stderr != "kiloraft: shard show: there is no shard 9\n" {
		t.Errorf("shard show 9: %+v", r)
	}
}

func TestTransferLeader(t *testing.T) {
	address := serveShards(t)
	if r := (clitest.Command{}).Run(t, "shard", "transfer-leader", "2", "--to", "3", "--endpoints", address); r.Stdout != "node 3 leads shard 2 in term 12\n" {
		t.Errorf("transfer: %+v", r)
	}
	var got map[string]any
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "shard", "transfer-leader", "--key", "apple", "--to", "1", "-o", "json", "--endpoints", address), &got)
	if got["id"] != 2.0 || got["leader"] != 1.0 || got["term"] != 12.0 {
		t.Errorf("transfer --key: %v", got)
	}
	r := clitest.Command{}.Run(t, "shard", "transfer-leader", "2", "--to", "77", "--endpoints", address)
	if r.Code != cli.ExitFailed || r.Stderr != "kiloraft: shard transfer-leader: shard 2: node 77 has no voter of this shard\n" {
		t.Errorf("transfer to an unknown node: %+v", r)
	}
}

func TestStatusWaitsForNodesThatAreJoining(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnStatus: func() (*kiloraftpb.StatusResponse, error) {
		return &kiloraftpb.StatusResponse{Nodes: 1, NodesLive: 1, Shards: 2, Joining: []string{"b:7400", "c:7400"}}, nil
	}})
	r := clitest.Command{}.Run(t, "status", "--wait", "--timeout", "1s", "--endpoints", address)
	if r.Code != cli.ExitFailed || !strings.HasPrefix(r.Stdout, "degraded  1 of 1 nodes live, 2 still joining") || !strings.Contains(r.Stderr, "not joined yet: b:7400, c:7400") {
		t.Errorf("%+v", r)
	}
}
