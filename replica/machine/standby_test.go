package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func assign(number uint64, mode role.Mode, floor, revision uint64) shard.Command {
	a := role.Assignment{Role: role.Role{Number: number, Mode: mode, Floor: floor}, Revision: revision}
	return shard.Command{Kind: role.KindAssign, Key: key("b"), Value: a.Encode()}
}

// replay parses puts such as "k@5", and deletes such as "-k@5".
func replay(words string) shard.Command {
	var rows shard.RestoreRows
	for _, word := range strings.Fields(words) {
		name, revision, _ := strings.Cut(word, "@")
		value, meta := []byte(word), shard.KeyMeta{CreateRevision: 2, Version: 2, Lease: 300}
		if name[0] == '-' {
			name, value, meta = name[1:], nil, shard.KeyMeta{}
		}
		rows = rows.Append([]byte(name), value, shard.Revision(number(revision)), meta)
	}
	return shard.Command{Kind: role.KindReplay, Key: rows.FirstKey(), Value: rows}
}

func writeIf(expect, value string) shard.Command {
	k := []byte("\x01k")
	writes := role.AppendWrite(role.AppendWrite(nil, k, []byte(value)), []byte("\x01other"), []byte(expect))
	return shard.Command{Kind: role.KindWriteIf, Key: k, Expect: []byte(expect), Value: writes}
}

// The replica restarts after each entry. The golden file has the states.
func TestOutcomeOfStandbyLogs(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_outcome_of_standby_logs", *update)
	run := func(state *storage.ReplicaState, log []restoreStep) {
		f := newFixture(t, state)
		defer f.close()
		h := Header{ClusterVersion: clusterversion.V9, EpochVersion: state.Descriptor.Epoch.Version}
		for _, step := range log {
			h.Revision = step.revision
			res := f.must(shard.AppendCommand(AppendHeader(nil, h), &step.command))
			f.end()
			f.restart()
			if (res.Err == nil) != (step.refusal == "") || !strings.Contains(fmt.Sprint(res.Err), step.refusal) {
				t.Errorf("%s: %v, want %q", step.name, res.Err, step.refusal)
			}
			if res.Child != nil && res.Child.Role != f.m.State().Role {
				t.Errorf("%s: the child is %+v", step.name, res.Child)
			}
			s.Text(step.name, "%s", goldenResult(res))
			s.Text("state after it", "role %v, %s", f.m.State().Role, goldenState(t, f, state.Descriptor.Span))
		}
	}
	busy, standby := shard.ErrBusy.Error(), shard.ErrStandby.Error()
	run(userState(), []restoreStep{
		{"rows while serving", 0, replay("c@11"), "no standby"},
		{"prepare", 0, ofAttempt(shard.KindPrepare, batch("", "c=part", "")), ""},
		{"follow", 0, assign(2, role.Following, 0, 10), ""},
		{"rows beside a part", 0, replay("c@11"), busy},
		{"floor beside a part", 0, assign(3, role.Following, 20, 20), busy},
		{"resolve", 0, ofAttempt(shard.KindResolve, shard.Command{Key: key("c")}), ""},
		{"put while following", 11, put("c", "no"), standby},
		{"prepare while following", 0, ofAttempt(shard.KindPrepare, batch("", "c=no", "")), standby},
		{"restore while following", 0, beginRestore(1), standby},
		{"rows, and one outside the span", 0, replay("c@11 -c@12 d@12 y@12"), ""},
		{"rows again, and an old one", 0, replay("c@11 -c@12 d@12 e@10"), ""},
		{"position", 0, assign(2, role.Following, 0, 12), ""},
		{"late position", 0, assign(2, role.Following, 0, 10), ""},
		{"before a floor", 0, assign(3, role.Copying, 20, 20), ""},
		{"serve with a floor", 0, assign(4, role.Serving, 20, 20), ""},
		{"late role", 0, assign(2, role.Following, 0, 30), ""},
		{"put", 21, put("d", "new"), ""},
		{"split", 0, shard.Command{Kind: shard.KindSplit, Key: key("m"), ConfVersion: 1, Child: 8}, ""},
	})
	run(systemState(), []restoreStep{
		{"write if absent", 0, writeIf("", "one"), ""},
		{"write after a change", 0, writeIf("", "no"), ""},
		{"write if unchanged", 0, writeIf("one", ""), ""},
	})
	s.Check()
}
