package debug

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// serveInspectKey serves a node that gives the same answer about every key.
func serveInspectKey(t *testing.T, response *kiloraftpb.InspectKeyResponse, err error) string {
	return clitest.Serve(t, &clitest.Cluster{Node: max(response.GetNode(), 1), OnInspectKey: func(*kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error) { return response, err }})
}

// serveDirectory serves a node that lists shard 2, with replicas on nodes 1, 2 and so on at the
// given addresses.
func serveDirectory(t *testing.T, addresses ...string) string {
	d := &kiloraftpb.Descriptor{Id: 2, Start: []byte{shard.UserKeyspace}, End: []byte{shard.UserKeyspace, 'm'}, Epoch: &kiloraftpb.Epoch{Version: 3, ConfVersion: 4}}
	list := &kiloraftpb.ListNodesResponse{}
	for i, address := range addresses {
		id := uint64(i + 1)
		d.Replicas = append([]*kiloraftpb.Replica{{Id: id + 10, Node: id, Role: uint32(shard.Voter)}}, d.Replicas...)
		list.Nodes = append(list.Nodes, &kiloraftpb.NodeInfo{Id: id, Address: address})
	}
	return clitest.Serve(t, &clitest.Cluster{
		OnListShards: func(q *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
			if string(q.GetKey()) != "hello\x00" {
				return &kiloraftpb.ListShardsResponse{}, nil
			}
			return &kiloraftpb.ListShardsResponse{Shards: []*kiloraftpb.ShardInfo{{Descriptor_: d}}}, nil
		},
		Nodes: list.Nodes,
	})
}

func TestDebugKey(t *testing.T) {
	versions := []*kiloraftpb.KeyVersion{
		{Revision: 1200, Tombstone: true, Session: 0xbeef, Sequence: 17},
		{Revision: 1100, Bytes: 2048, Session: 0xcafe, Sequence: 3, CreateRevision: 900, Version: 4, Lease: 0xabc},
	}
	leader := &kiloraftpb.InspectKeyResponse{Node: 1, Shard: 2, Replica: 11, Leading: true, GcThreshold: 1000, LastRevision: 1250, Applied: 88, Versions: versions}
	follower := &kiloraftpb.InspectKeyResponse{Node: 2, Shard: 2, Replica: 12, GcThreshold: 900, LastRevision: 1200, Applied: 80, Versions: versions}
	lagging := &kiloraftpb.InspectKeyResponse{Node: 3, Shard: 2, Replica: 13, GcThreshold: 900, LastRevision: 1100, Applied: 70, Versions: versions[1:], More: true}
	part := func(age float64) []*kiloraftpb.HeldPart {
		return []*kiloraftpb.HeldPart{{Attempt: "1190.2.1", AgeSeconds: age, Anchor: []byte("\x02zoo"), MayWrite: true}, {Attempt: "1195.3.1", AgeSeconds: age / 2, Anchor: []byte("\x02y")}}
	}
	leader.Parts, follower.Parts = part(130), part(0)[:1]
	leader.Decisions = []*kiloraftpb.KeyDecision{{Attempt: "1150.1.1", Revision: 1200, Held: true, Parts: [][]byte{[]byte("\x02p"), []byte("\x02q")}}}
	dead := porttest.Reserve(t)
	address := serveDirectory(t, serveInspectKey(t, leader, nil), serveInspectKey(t, follower, nil), serveInspectKey(t, lagging, nil), dead, "10.1.2.3:7400", serveInspectKey(t, leader, nil))

	var got keyRecord
	clitest.ReadJSON(t, clitest.Command{}.Run(t, "debug", "key", `hello\x00`, "-o", "json", "--endpoints", address), &got)
	if got.Key != `hello\x00` || got.Shard != 2 || got.Start != "" || got.End != "m" || len(got.Replicas) != 6 {
		t.Fatalf("%+v", got)
	}
	first := got.Replicas[0]
	if first.Node != 1 || first.Replica != 11 || !first.Leading || first.Role != "voter" || first.GCThreshold != 1000 || first.LastRevision != 1250 || first.Applied != 88 || len(first.Versions) != 2 ||
		(first.Versions[0] != versionRecord{Revision: 1200, Kind: "delete", Session: "000000000000beef", Sequence: 17}) ||
		(first.Versions[1] != versionRecord{Revision: 1100, Kind: "put", Bytes: 2048, Session: "000000000000cafe", Sequence: 3, CreateRevision: 900, Version: 4, Lease: "0000000000000abc"}) {
		t.Errorf("%+v", first)
	}
	if len(first.Parts) != 2 || first.Parts[0] != (partRecord{"1190.2.1", 130, "zoo", true}) || len(first.Decisions) != 1 || first.Decisions[0].Revision != 1200 || got.Replicas[2].Parts == nil {
		t.Errorf("%+v", first)
	}
	for i, message := range map[int]string{3: "connection refused", 4: "not a loopback address",
		5: "is used by node 1"} {
		if r := got.Replicas[i]; r.Node != uint64(i+1) || !strings.Contains(r.Error, message) || r.Versions == nil {
			t.Errorf("%+v, want an error that says %q", r, message)
		}
	}

	r := clitest.Command{}.Run(t, "debug", "key", `hello\x00`, "--endpoints", address)
	r.Succeeds(t,
		"key hello\\x00 is in shard 2, from – to m, epoch 3.4\n\n",
		"NODE  REPLICA  STATE     GC THRESHOLD  LAST REVISION  APPLIED  VERSIONS\n1     11       leader    1000          1250           88       2\n2     12       follower  900           1200           80       2\n3     13       follower  900           1100           70       1 or more\n4     14       ",
		"\ntransactions over several shards that block the key:\nNODE  ATTEMPT   AGE     BLOCKS            DECIDED BY THE SHARD OF\n"+
			"1     1190.2.1  2m 10s  reads and writes  zoo\n1     1195.3.1  1m 5s   writes            y\n2     1190.2.1  –       reads and writes  zoo\n",
		"\ntransactions that were decided here, and that other shards may still wait for:\nNODE  ATTEMPT   REVISION  A KEY IN EACH OF THEM\n1     1150.1.1  1200      p, q\n",
		"\nversions on nodes 1, 2, newest first:\nREVISION  KIND    SIZE     CREATED  VERSION  LEASE             OPERATION\n1200      delete  0 B      –        –        –                 000000000000beef/17\n1100      put     2.0 KiB  900      4        0000000000000abc  000000000000cafe/3\n",
		"\nversions on node 3, newest first:\nREVISION  KIND  SIZE     CREATED  VERSION  LEASE             OPERATION\n1100      put   2.0 KiB  900      4        0000000000000abc  000000000000cafe/3\n… and older ones\n",
	)
}

func TestDebugKeyWithoutAnswers(t *testing.T) {
	address := serveDirectory(t, serveInspectKey(t, nil, &shard.WrongShardError{Shard: 2}), porttest.Reserve(t))
	r := clitest.Command{}.Run(t, "debug", "key", `hello\x00`, "--endpoints", address)
	if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.HasPrefix(r.Stderr, "kiloraft: debug key: "+
		"cannot read from any replica of shard 2: node 1: shard 2 does not "+
		"serve") || !strings.Contains(r.Stderr, "node 2: ") {
		t.Errorf("debug key: %+v", r)
	}
	clitest.Command{}.Run(t, "debug", "key", "other", "--endpoints", address).Fails(t, cli.ExitFailed, `no shard is known to hold key "other"`)
}
