package cluster

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestStatus(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{Status: clitest.HealthyStatus()})
	clitest.Command{}.Run(t, "status", "-o", "json", "--endpoints", address).HasJSON(t, `{"healthy": true, "nodes": 2, "nodes_live": 2, "shards": 9, "under_replicated": 0, "leaderless": 0,
		"revision": 18204551, "compacted_revision": 17000000, "cluster": "30313233-3435-3637-3839-616263646566", "problems": []}`)
	r := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": address}}.Run(t, "status")
	r.Succeeds(t, "healthy   2 of 2 nodes live; all 9 shards available and fully replicated", "revision 18204551, compacted 17000000   1.8 GiB in 1,204,113 keys (estimates)\nauth      off\n",
		"NODE  ADDRESS         LIVE  STATE                  SHARDS  LEADERS  DATA     RAFT LOG  UPTIME  VERSION\n1     127.0.0.1:7400  yes   serving                9       5        1.0 GiB  61.0 MiB  2m 10s  0.1.0\n2     127.0.0.1:7402  no    unreachable for 1m 5s  –")
	if strings.Contains(r.Stdout, "\x1b") {
		t.Error("colours where there is no terminal")
	}
}

func TestNodeThatHasJustFailedIsNotServing(t *testing.T) {
	if text := (&nodeRecord{State: "serving"}).stateText(); text != "unreachable" {
		t.Error(text)
	}
}

func TestStatusDegraded(t *testing.T) {
	s := clitest.HealthyStatus()
	s.Healthy, s.NodesLive, s.UnderReplicated, s.Problems = false, 1, 9, []string{"node 2 is not answering since 2m 10s"}
	address := clitest.Serve(t, &clitest.Cluster{Status: s})
	r := clitest.Command{}.Run(t, "status", "--endpoints", address)
	if r.Code != cli.ExitDone || !strings.HasPrefix(r.Stdout, "degraded  1 of 2 nodes live; all 9 shards available, 9 under-replicated\n          node 2 is not answering") {
		t.Errorf("status: %+v", r)
	}
}

func TestStatusOfBackupAndRestore(t *testing.T) {
	status := func(b *kiloraftpb.BackupStatus, args ...string) clitest.Result {
		s := clitest.HealthyStatus()
		s.Healthy, s.Backup = b.Restore == nil, b
		return clitest.Command{}.Run(t, append(args, "status", "--endpoints", clitest.Serve(t, &clitest.Cluster{Status: s}))...)
	}
	none := &kiloraftpb.BackupStatus{}
	status(none).Succeeds(t, "healthy", "backup    not configured")
	status(none, "-o", "json").HasJSON(t, `{"backup": {"configured": false, "restorable_time": null, "alarm": false}, "restore": null, "prefix_restores": []}`)

	old := &kiloraftpb.BackupStatus{Backup: &kiloraftpb.Backup{Location: "/b", RestorableRevision: 1204, RestorableUnixNanos: 1_800_000_000_500_000_000}, AgeSeconds: 61}
	status(old).Succeeds(t, "backup    restorable up to 2027-01-15T08:00:00Z (1m 1s ago), revision 1204, in /b\n")
	status(old, "-o", "json").HasJSON(t, `{"backup": {"restorable_revision": 1204, "restorable_time": "2027-01-15T08:00:00.5Z", "age_seconds": 61, "alarm": true}}`)

	restoring := &kiloraftpb.BackupStatus{Restore: &kiloraftpb.Restore{Phase: "loading", Command: "kiloraft restore", Progress: &kiloraftpb.RestoreProgress{BytesDone: 5}}}
	status(restoring).Succeeds(t, "restoring 2 of 2 nodes live; keys are unavailable until the restore completes\n")
	status(restoring, "-o", "json").HasJSON(t, `{"restore": {"phase": "loading", "command": "kiloraft restore", "bytes_done": 5}}`)
}

func TestStatusOfAStandby(t *testing.T) {
	s := clitest.HealthyStatus()
	s.Standby = &kiloraftpb.StandbyStatus{State: "following", Source: "e:1", Position: 1204, LagSeconds: new(2.25)}
	s.Backup = &kiloraftpb.BackupStatus{}
	args := []string{"status", "--endpoints", clitest.Serve(t, &clitest.Cluster{Status: s})}
	clitest.Command{}.Run(t, args...).Succeeds(t, "standby   following, source e:1, position 1204, lag 2s\nauth")
	clitest.Command{}.Run(t, append(args, "-o", "json")...).
		HasJSON(t, `{"standby": {"state": "following", "source": "e:1", "position": 1204, "lag_seconds": 2.25}}`)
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
	clitest.Command{}.Run(t, "status", "--wait", "-o", "json", "--endpoints", endpoints).HasJSON(t, `{"healthy": true}`)
	if asked.Load() != 4 {
		t.Errorf("returned after %d requests", asked.Load())
	}
}

func TestStatusNodesCountsOnlyNodesWithARecord(t *testing.T) {
	s := clitest.HealthyStatus()
	s.NodeInfos = []*kiloraftpb.NodeInfo{{Id: 1, Live: true, State: "serving"}, {Id: 2, Live: true}}
	endpoint := clitest.Serve(t, &clitest.Cluster{Status: s})
	clitest.Command{}.Run(t, "status", "--nodes", "1", "-o", "json", "--endpoints", endpoint).HasJSON(t, `{"healthy": true}`)
	r := clitest.Command{}.Run(t, "status", "--nodes", "2", "--timeout", "1s", "--endpoints", endpoint)
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "only 1 of 2 nodes (--nodes) have joined") {
		t.Errorf("%+v", r)
	}
}

func TestStatusDoesNotPredictAnOutageThatHasBegun(t *testing.T) {
	for leaderless, want := range map[uint64]string{0: "the next node failure", 4: "some shards are already"} {
		s := clitest.HealthyStatus()
		s.Healthy, s.Leaderless, s.MayFail = false, leaderless, &kiloraftpb.FaultTolerance{}
		r := clitest.Command{}.Run(t, "status", "--endpoints", clitest.Serve(t, &clitest.Cluster{Status: s}))
		if !strings.Contains(r.Stdout, "may fail  nothing: "+want) {
			t.Errorf("with %d leaderless shards: %+v", leaderless, r)
		}
	}
}

func TestStatusWaitGivesUp(t *testing.T) {
	s := clitest.HealthyStatus()
	s.Healthy, s.Leaderless = false, 4
	never := clitest.Serve(t, &clitest.Cluster{Status: s})
	r := clitest.Command{}.Run(t, "status", "--wait", "--timeout", "300ms", "--endpoints", never)
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "timed out after 300ms (--timeout): 2 of 2 nodes are live, 4 of 9 shards have no leader") || !strings.HasPrefix(r.Stdout, "outage    2 of 2 nodes live; 4 of 9 shards unavailable\n") {
		t.Errorf("a cluster that stays degraded: %+v", r)
	}
	if r := (clitest.Command{}).Run(t, "status", "--endpoints", never); r.Code != cli.ExitFailed || r.Stderr != "" {
		t.Errorf("shards that cannot serve: %+v", r)
	}
	dead := porttest.Reserve(t)
	r = clitest.Command{}.Run(t, "status", "--wait", "--timeout", "300ms", "--endpoints", dead)
	r.Fails(t, cli.ExitFailed, "timed out after 300ms (--timeout): cannot connect to "+dead+": connection refused")
}

func TestEndpointsAreTriedInTurn(t *testing.T) {
	dead, refusing := porttest.Reserve(t), clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) {
		return nil, shard.ErrUnavailable
	}})
	answering := clitest.Serve(t, &clitest.Cluster{Nodes: clitest.HealthyStatus().NodeInfos})
	clitest.Command{}.Run(t, "node", "list", "-o", "json", "--endpoints", dead+","+refusing+","+answering).HasJSON(t, `[
		{"id": 1, "address": "127.0.0.1:7400", "live": true, "shards": 9, "leaders": 5, "bytes": 1073741824},
		{"live": false}]`)
	r := clitest.Command{}.Run(t, "node", "list", "--endpoints", dead+","+refusing)
	r.Fails(t, cli.ExitFailed, "kiloraft: node list: no endpoint is available: "+dead+": connection "+
		"refused; "+refusing+": unavailable")
}

func TestNodeShow(t *testing.T) {
	nodes := clitest.HealthyStatus().NodeInfos
	nodes[1].Outlook = "its 9 replicas will be replaced in 2m50s"
	address := clitest.Serve(t, &clitest.Cluster{Nodes: nodes})
	if r := (clitest.Command{}).Run(t, "node", "show", "2", "--endpoints", address); r.Code != cli.ExitDone || strings.Contains(r.Stdout, "\n1 ") || !strings.Contains(r.Stdout, "\noutlook   its 9 replicas") || strings.Contains(r.Stdout, "disk") {
		t.Errorf("%+v", r)
	}
	clitest.Command{}.Run(t, "node", "show", "1", "-o", "json", "--endpoints", address).HasJSON(t, `{"id": 1}`)
	clitest.Command{}.Run(t, "node", "show", "7", "--endpoints", address).Fails(t, cli.ExitFailed, "there is no node 7")
}

// An endpoint that serves without the meta shard says more than others that do not answer.
func TestNoMajority(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnSettings: func() (*kiloraftpb.ListSettingsResponse, error) {
		return nil, &shard.NotLeaderError{Shard: shard.MetaID}
	}})
	r := clitest.Command{}.Run(t, "settings", "list", "--endpoints", porttest.Reserve(t)+","+address+","+porttest.Reserve(t))
	r.Is(t, cli.ExitFailed, "", "kiloraft: settings list: the meta shard has no known leader: a majority of its replicas must be up; see `kiloraft doctor`\n")
}

func TestErrorsAreAnswers(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnListNodes: func() (*kiloraftpb.ListNodesResponse, error) { return nil, errors.New("a bug") }})
	r := clitest.Command{}.Run(t, "node", "list", "--endpoints", address+","+porttest.Reserve(t))
	if r.Code != cli.ExitFailed || strings.Contains(r.Stderr, "code =") || !strings.Contains(r.Stderr, "a bug") {
		t.Errorf("an internal error: %+v", r)
	}
	empty := clitest.Serve(t, &clitest.Cluster{})
	clitest.Command{}.Run(t, "node", "list", "-o", "json", "--endpoints", empty).Prints(t, "[]\n")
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
	clitest.Command{}.Run(t, "shard", "list", "-o", "json", "--endpoints", address).HasJSON(t, `[
		{"keyspace": "system", "start": "", "end": ""},
		{"id": 2, "start": "", "end": "m\\x00", "leader": 2, "keys": 1500, "bytes": 2097152, "keyspace": "user",
			"epoch": {"version": 2, "conf_version": 5}, "replicas": [{}, {"node": 3, "replica": 4, "role": "learner"}]},
		{"replicas": []}]`)
	r := clitest.Command{}.Run(t, "shard", "list", "--endpoints", address)
	want := `SHARD  START     END       EPOCH  LEADER  NODES         KEYS   DATA     KEPT
1      (system)  (system)  1.3    1       1             –      0 B      –
2      –         m\x00     2.5    2       2, 3 learner  1,500  2.0 MiB  –
3      m\x00     –         2.1    none                  0      0 B      yes
`
	r.Prints(t, want)
}

func TestShardShow(t *testing.T) {
	address := serveShards(t)
	clitest.Command{}.Run(t, "shard", "show", "2", "-o", "json", "--endpoints", address).HasJSON(t, `{"id": 2, "replica_details": [{"applied_index": 89}, {"stopped": "checksum"}]}`)
	clitest.Command{}.Run(t, "shard", "show", "--key", `zebra\x00`, "-o", "json", "--endpoints", address).HasJSON(t, `{"id": 3}`)
	clitest.Command{}.Run(t, "shard", "show", "2", "--endpoints", address).Succeeds(t, "leader\n", "stopped: checksum")
	clitest.Command{}.Run(t, "shard", "show", "9", "--endpoints", address).Is(t, cli.ExitFailed, "", "kiloraft: shard show: there is no shard 9\n")
}

func TestTransferLeader(t *testing.T) {
	address := serveShards(t)
	clitest.Command{}.Run(t, "shard", "transfer-leader", "2", "--to", "3", "--endpoints", address).Prints(t, "node 3 leads shard 2 in term 12\n")
	clitest.Command{}.Run(t, "shard", "transfer-leader", "--key", "apple", "--to", "1", "-o", "json", "--endpoints", address).HasJSON(t, `{"id": 2, "leader": 1, "term": 12}`)
	r := clitest.Command{}.Run(t, "shard", "transfer-leader", "2", "--to", "77", "--endpoints", address)
	r.Is(t, cli.ExitFailed, "", "kiloraft: shard transfer-leader: shard 2: node 77 has no voter of this shard\n")
}

func TestStatusWaitsForNodesThatAreJoining(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{Status: &kiloraftpb.StatusResponse{Nodes: 1, NodesLive: 1, Shards: 2, Joining: []string{"b:7400", "c:7400"}}})
	r := clitest.Command{}.Run(t, "status", "--wait", "--timeout", "1s", "--endpoints", address)
	if r.Code != cli.ExitFailed || !strings.HasPrefix(r.Stdout, "degraded  1 of 1 nodes live, 2 still joining") || !strings.Contains(r.Stderr, "not joined yet: b:7400, c:7400") {
		t.Errorf("%+v", r)
	}
}

func TestNodesAreListedWithTheKeysOfTheirStores(t *testing.T) {
	s := clitest.HealthyStatus()
	s.NodeInfos[0].StoreKey = "3b14e15987eb1713"
	s.NodeInfos = append(s.NodeInfos, &kiloraftpb.NodeInfo{Id: 3, Live: true})
	address := clitest.Serve(t, &clitest.Cluster{Nodes: s.NodeInfos})
	c := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": address}}
	c.Run(t, "node", "list").Succeeds(t, "VERSION  STORE KEY\n", "0.1.0    3b14e15987eb1713\n", "  –\n", "  plain\n")
	c.Run(t, "node", "show", "1", "-o", "json").HasJSON(t, `{"store_key": "3b14e15987eb1713"}`)
}

func TestNodesAreListedWithTheirLocalities(t *testing.T) {
	s := clitest.HealthyStatus()
	s.NodeInfos[1].Locality = "region=eu,zone=b"
	address := clitest.Serve(t, &clitest.Cluster{Nodes: s.NodeInfos})
	c := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": address}}
	c.Run(t, "node", "list").Succeeds(t, "VERSION  LOCALITY\n", "0.1.0    –\n", "  region=eu,zone=b\n")
	c.Run(t, "node", "show", "2", "-o", "json").HasJSON(t, `{"locality": "region=eu,zone=b"}`)
}
