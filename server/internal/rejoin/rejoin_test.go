package rejoin

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/shard"
)

func TestServesWithout(t *testing.T) {
	type status = pb.StatusResponse
	third := func(role shard.Role) func(*status) {
		return func(s *status) { s.ShardInfos[0].Descriptor_.Replicas[2].Role = uint32(role) }
	}
	for obstacle, change := range map[string]func(*status){
		"":                      func(*status) {},
		"another cluster":       func(s *status) { s.ClusterId[0]++ },
		"no meta shard":         func(s *status) { s.CompactedRevision = nil },
		"the original runs":     func(s *status) { s.NodeInfos[0].Live = true },
		"another address":       func(s *status) { s.NodeInfos[0].Address = "z:1" },
		"a second member waits": func(s *status) { s.NodeInfos[2].Live = false },
		"no leader":             func(s *status) { s.ShardInfos[0].LeaderNode = 0 },
		"a learner":             third(shard.Learner),
		"an incoming voter":     third(shard.Incoming),
		"an outgoing voter":     third(shard.Outgoing),
	} {
		id, d := shard.ClusterID{1}, &pb.Descriptor{}
		cluster := id.String()
		s := &status{ClusterId: id[:], CompactedRevision: new(uint64), ShardInfos: []*pb.ShardInfo{{Descriptor_: d, LeaderNode: 2}}}
		for i, address := range []string{"a:1", "b:1", "c:1"} {
			s.NodeInfos = append(s.NodeInfos, &pb.NodeInfo{Id: uint64(i + 1), Address: address, Live: i > 0})
			d.Replicas = append(d.Replicas, &pb.Replica{Node: uint64(i + 1), Role: uint32(shard.Voter)})
		}
		change(s)
		if err := checkServesWithout(s, cluster, "a:1", false); (err == nil) != (obstacle == "") {
			t.Errorf("%q: %v", obstacle, err)
		}
		err := checkServesWithout(s, cluster, "a:1", true)
		if (err == nil) != (obstacle == "" || obstacle == "another address") {
			t.Errorf("%q, for a member of the roster: %v", obstacle, err)
		}
	}
}

// The process is killed right after it has given up its store, and its flags would found a cluster.
func TestSuccessorNeverFounds(t *testing.T) {
	dir, urls := datadir.Dir(t.TempDir()), []string{"http://a:1"}
	for _, store := range []string{"first", "second"} {
		err := errors.Join(dir.SaveIntent(datadir.Intent{Fulfilled: true}), datadir.WriteFile(dir.Store()+"/"+store, nil),
			dir.GiveUpStore(datadir.Peers{Cluster: "c", Addresses: []string{"b:1"}}))
		if kept, _ := os.ReadDir(dir.OldStore()); err != nil || len(kept) != 1 || kept[0].Name() != store {
			t.Fatalf("kept %v: %v", kept, err)
		}
	}
	const format = `{"cluster":"c","addresses":["b:1"],"rejoining":true}` + "\n"
	if saved, _ := os.ReadFile(dir.File("kiloraft.peers")); string(saved) != format {
		t.Errorf("the file has %s", saved)
	}
	if _, err := dir.Inspect(); err != nil {
		t.Error(err)
	}
	m, err := Joining(&member.Config{Name: "a", PeerURLs: urls, DataDir: string(dir),
		InitialCluster: []member.Peer{{Name: "a", URLs: urls}}})
	if err != nil || m.Check() != nil || !m.Existing || m.Rejoins != "c" || len(m.InitialCluster) != 2 {
		t.Errorf("got %+v, %v", m, err)
	}
}

func TestRebuildKeepsTheCopiesOfAnEarlierStore(t *testing.T) {
	dir := datadir.Dir(t.TempDir())
	copied := filepath.Join(dir.OldStore(), "set-aside", "1")
	if err := errors.Join(os.MkdirAll(copied, 0o700), dir.SavePeers(datadir.Peers{Addresses: []string{"b"}})); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := Member{Dir: dir, Log: slog.New(slog.DiscardHandler)}.GiveUpStore(ctx, errors.New("refused"))
	if err == nil || !strings.Contains(err.Error(), filepath.Dir(copied)) {
		t.Error(err)
	}
}
