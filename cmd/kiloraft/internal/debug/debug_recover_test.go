package debug

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cluster"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
)

// TestRecoveryOfSilentNodes: a node that nobody can reach may run at a new address. --yes alone does
// not confirm that it is lost, unless another node of the cluster answers, which would know.
func TestRecoveryOfSilentNodes(t *testing.T) {
	silent := server.NodeSearch{Silent: []string{"node 2 (last known at 127.0.0.1:1)", "node 3"}}
	informed := silent
	informed.Others = []string{"127.0.0.1:4"}
	for _, c := range []struct {
		name   string
		flags  recoverFlags
		found  server.NodeSearch
		typed  string
		refuse string // part of the error; "": none
	}{
		{"--yes", recoverFlags{yes: true}, silent, "", "a node that runs at a new address looks the same"},
		{"--yes --destroyed", recoverFlags{yes: true, destroyed: true}, silent, "", ""},
		{"--yes, and another node answers", recoverFlags{yes: true}, informed, "", ""},
		{"the usual word", recoverFlags{}, silent, "recover", "not confirmed"},
		{"the right word", recoverFlags{}, silent, "destroyed", ""},
		{"the usual word, and another node answers", recoverFlags{}, informed, "recover", ""},
	} {
		var asked bytes.Buffer
		cc := &cli.Context{Streams: output.Streams{Stdin: strings.NewReader(c.typed), Stderr: &asked}}
		err := confirmRecovery(context.Background(), cc, &c.flags, &c.found)
		if (err == nil) != (c.refuse == "") || err != nil && !strings.Contains(err.Error(), c.refuse) {
			t.Errorf("%s: %v; asked %s", c.name, err, &asked)
		}
	}
}

func TestRecoveryWarnsOfDataLoss(t *testing.T) {
	d := shard.Descriptor{ID: shard.MetaID, Span: shard.SystemSpan(), Epoch: shard.Epoch{Version: 1, ConfVersion: 7}, NextReplica: 9}
	after := d
	after.Epoch.ConfVersion = 2000
	p := node.Recovery{Before: d, After: after, Old: shard.Replica{ID: 3, Node: 3, Role: shard.Voter}, New: 1234, Applied: 90, AppliedTerm: 4,
		Committed: 95, Last: 100, LastTerm: 5, LastRevision: 77, MajorityRemains: true,
		Lost: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, Others: []shard.Replica{{ID: 2, Node: 8, Role: shard.Learner}}}
	r := newRecoveryRecord(&p)
	if r.NotCommitted != 5 || r.NewReplica != 1234 || r.NewEpoch.ConfVersion != 2000 || r.Keyspace != "system" || r.Recovered || len(r.Lost) != 1 || len(r.Others) != 1 {
		t.Errorf("%+v", r)
	}
	var out bytes.Buffer
	writeRecovery(&out, 3, []recoveryRecord{r})
	for _, want := range []string{"node 3 becomes the only voter of 1 shard", "above LAST INDEX is lost", "their nodes keep a copy of the data",
		"MAYBE UNCOMMITTED", "1 on node 1", "2 on node 8", "the meta shard", "8 learner", "MAY STILL HAVE A MAJORITY"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}

// A shard with an unapplied split in its log is refused. The others are recovered only if
// --shard names them.
func TestRecoveryRefusesUnappliedSplit(t *testing.T) {
	d := shard.Descriptor{ID: 5, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: 3, ConfVersion: 7}, NextReplica: 4}
	split := &node.UnappliedSplit{Split: shard.Split{Shard: 5, Epoch: d.Epoch, Key: shard.UserKey([]byte("m")), Child: 9}, Index: 97}
	own := shard.Replica{ID: 3, Node: 3, Role: shard.Voter}
	other := d
	other.ID = 6
	plans := []node.Recovery{{Before: d, After: d, Old: own, Committed: 95, Last: 100, UnappliedSplit: split}, {Before: other, After: other, Old: own}}
	var records []recoveryRecord
	for i := range plans {
		records = append(records, newRecoveryRecord(&plans[i]))
	}
	reason := plans[0].Refusal().Error()
	for _, c := range []struct {
		records []recoveryRecord
		text    []string // parts of the warning
		err     []string
	}{
		{records, []string{"only voter of 1 shard.", "3.7", "NOT FROM THIS STORE: " + reason}, []string{"nothing was done", reason, "--shard 6"}},
		{records[:1], []string{"NOT FROM THIS STORE: " + reason}, []string{"nothing was done", reason}},
		{records[1:], []string{"only voter of 1 shard."}, nil},
	} {
		var out bytes.Buffer
		writeRecovery(&out, 3, c.records)
		for _, want := range c.text {
			if !strings.Contains(out.String(), want) {
				t.Errorf("no %q in\n%s", want, out.String())
			}
		}
		err := recoveryRefusal(c.records)
		if (err == nil) != (c.err == nil) {
			t.Errorf("%d shards: %v", len(c.records), err)
		}
		for _, want := range c.err {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("no %q in\n%v", want, err)
			}
		}
	}
	if u := records[0].UnappliedSplit; u == nil || *u != (splitEntryRecord{97, "m", 9}) || records[1].UnappliedSplit != nil {
		t.Errorf("%+v", records)
	}
}

// TestRecoveryRefusesEarlierVersion: the cluster has split shard 5 since the store's node was lost.
func TestRecoveryRefusesEarlierVersion(t *testing.T) {
	records := []recoveryRecord{{Shard: 5, Epoch: cluster.EpochRecord{Version: 3, ConfVersion: 7}}, {Shard: 6, Epoch: cluster.EpochRecord{Version: 3, ConfVersion: 7}}, {Shard: 7, Epoch: cluster.EpochRecord{Version: 1, ConfVersion: 1}}}
	var known []*kiloraftpb.ShardInfo
	for id, version := range []uint64{5: 4, 6: 3} {
		known = append(known, &kiloraftpb.ShardInfo{Descriptor_: &kiloraftpb.Descriptor{Id: uint64(id), Epoch: &kiloraftpb.Epoch{Version: version, ConfVersion: 99}}})
	}
	refuseEarlierVersions(records, known)
	err := recoveryRefusal(records)
	if err == nil || !strings.Contains(err.Error(), "shard 5") || !strings.Contains(err.Error(), "has version 4, which is 3 here") || !strings.Contains(err.Error(), "--shard 6,7") {
		t.Errorf("%v", err)
	}
}

func TestRecoverRefuses(t *testing.T) {
	empty := t.TempDir()
	for _, c := range []struct {
		args    []string
		code    int
		message string
	}{
		{[]string{"--lost", "1"}, cli.ExitUsage, "--store is missing"},
		{[]string{"--store", empty}, cli.ExitUsage, "--lost is missing"},
		{[]string{"--store", empty, "--lost", "x"}, cli.ExitUsage, "--lost"},
		{[]string{"--store", empty, "--lost", "1", "--force"}, cli.ExitUsage, "--force needs --shard"},
		{[]string{"--store", empty, "--lost", "1"}, cli.ExitFailed, "the folder is empty"},
		{[]string{"--store", filepath.Join(empty, "nowhere"), "--lost", "1"}, cli.ExitFailed, "nowhere"},
	} {
		r := clitest.Command{}.Run(t, append([]string{"debug", "recover"}, c.args...)...)
		if r.Code != c.code || !strings.Contains(r.Stderr, c.message) || r.Stdout != "" {
			t.Errorf("%v: %+v", c.args, r)
		}
	}
}
