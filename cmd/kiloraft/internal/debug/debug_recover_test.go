package debug

import (
	"bytes"
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
)

// TestConfirmRecovery: if the loss is in doubt, neither --yes alone nor the usual word confirms it.
func TestConfirmRecovery(t *testing.T) {
	doubted, refused := recovery.Plan{Doubt: "silence"}, recovery.Shard{Refusal: errors.New("split")}
	other := func(id shard.ID) recovery.Shard {
		return recovery.Shard{Recovery: offline.Recovery{Before: shard.Descriptor{ID: id}}}
	}
	for _, c := range []struct {
		name   string
		flags  recoverFlags
		plan   recovery.Plan
		typed  string
		refuse string // the error after "nothing was done: "; "": none
	}{
		{"--yes", recoverFlags{yes: true}, doubted, "", "silence. If the disks are destroyed, add --destroyed"},
		{"--yes --destroyed", recoverFlags{yes: true, destroyed: true}, doubted, "", ""},
		{"--yes, and no doubt", recoverFlags{yes: true}, recovery.Plan{}, "", ""},
		{"the usual word", recoverFlags{}, doubted, "recover", "it was not confirmed"},
		{"the right word", recoverFlags{}, doubted, "destroyed", ""},
		{"the usual word, and no doubt", recoverFlags{}, recovery.Plan{}, "recover", ""},
		{"a refused shard", recoverFlags{}, recovery.Plan{Shards: []recovery.Shard{refused}}, "recover", "split"},
		{"one of three",
			recoverFlags{}, recovery.Plan{Shards: []recovery.Shard{refused, other(6), other(7)}}, "recover", "split\nto recover only the other shards, pass --shard 6,7"},
	} {
		var asked bytes.Buffer
		cc := &cli.Context{Streams: output.Streams{Stdin: strings.NewReader(c.typed), Stderr: &asked}}
		destroyed, err := confirmRecovery(t.Context(), cc, &c.flags, &c.plan)
		if (err == nil) != (c.refuse == "") || err != nil && err.Error() != "nothing was done: "+c.refuse || destroyed != (err == nil && c.plan.Doubt != "") {
			t.Errorf("%s: %v, %v; asked %s", c.name, destroyed, err, &asked)
		}
	}
}

func TestRecoveryWarnsOfDataLoss(t *testing.T) {
	d := shard.Descriptor{ID: shard.MetaID, Span: shard.SystemSpan(), Epoch: shard.Epoch{Version: 1, ConfVersion: 7}, NextReplica: 9}
	after := d
	after.Epoch.ConfVersion = 2000
	p := offline.Recovery{Before: d, After: after, Old: shard.Replica{ID: 3, Node: 3, Role: shard.Voter}, New: 1234, Applied: 90, AppliedTerm: 4,
		Committed: 95, Last: 100, LastTerm: 5, LastRevision: 77, MajorityRemains: true,
		Lost: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, Others: []shard.Replica{{ID: 2, Node: 8, Role: shard.Learner}}}
	r := newRecoveryRecord(recovery.Shard{Recovery: p})
	if r.NotCommitted != 5 || r.NewReplica != 1234 || r.NewEpoch.ConfVersion != 2000 || r.Keyspace != "system" || r.Recovered || len(r.Lost) != 1 || len(r.Others) != 1 {
		t.Errorf("%+v", r)
	}
	var out bytes.Buffer
	writeRecovery(&out, 3, []recoveryRecord{r})
	for _, want := range []string{"node 3 will become the only voter of 1 shard", "will be lost",
		"keep a copy of the data",
		"MAYBE UNCOMMITTED", "1 on node 1", "2 on node 8", "the meta shard", "8 learner", "MAY STILL HAVE QUORUM"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}

func TestRecoveryShowsRefusedShards(t *testing.T) {
	split := &offline.UnappliedSplit{Split: shard.Split{Key: shard.UserKey([]byte("m")), Child: 9}, Index: 97}
	p := offline.Recovery{Before: shard.Descriptor{Epoch: shard.Epoch{Version: 3, ConfVersion: 7}}, UnappliedSplit: split}
	records := output.ConvertAll([]recovery.Shard{{Recovery: p, Refusal: errors.New("a split")}, {}}, newRecoveryRecord)
	if u := records[0].UnappliedSplit; u == nil || *u != (splitEntryRecord{97, "m", 9}) || records[1].UnappliedSplit != nil {
		t.Errorf("%+v", records)
	}
	for want, records := range map[string][]recoveryRecord{
		`(?s)only voter of 1 shard\..*3\.7.*CANNOT RECOVER FROM THIS STORE: a split`: records,
		`(?s)^SHARD.*CANNOT RECOVER FROM THIS STORE: a split`:                        records[:1],
		`only voter of 1 shard\.`:                                                    records[1:],
	} {
		var out bytes.Buffer
		if writeRecovery(&out, 3, records); !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("no %s in\n%s", want, &out)
		}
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
		r.Fails(t, c.code, c.message)
	}
}
