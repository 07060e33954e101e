package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

func TestDeposits(t *testing.T) {
	rows := replay("c@13").Value
	deposit := func(name string, read bool, rows []byte) shard.Command {
		d := role.Deposit{Revision: 12, Read: read}
		return shard.Command{Kind: role.KindReplay, Key: key(name), Expect: d.Encode(), Value: rows}
	}
	for _, recovered := range []bool{false, true} {
		state, lost := userState(), "lacks staged rows"
		if recovered {
			state.Descriptor.Epoch.ConfVersion, lost = shard.RecoveryJump, ""
		}
		f := newFixture(t, state)
		h := Header{ClusterVersion: clusterversion.V16, EpochVersion: state.Descriptor.Epoch.Version}
		for _, step := range []struct {
			name    string
			command shard.Command
			refusal string
			want    []byte
		}{
			{"while serving", deposit("d", false, rows), "no standby", nil},
			{"follow", assign(2, role.Following, 0, 10), "", nil},
			{"a value", replay("c@11"), "", nil},
			{"over the value", deposit("c", false, rows), "would hide a value", nil},
			{"read a lost one", deposit("d", true, nil), lost, nil},
			{"write", deposit("d", false, rows), "", nil},
			{"read", deposit("d", true, nil), "", rows},
			{"empty", deposit("d", false, nil), "", nil},
			{"read an empty one", deposit("d", true, nil), "", nil},
			{"write late", deposit("d", false, rows), "", nil},
			{"floor", assign(4, role.Following, 12, 12), "", nil},
			{"read garbage", deposit("d", true, nil), "", nil},
		} {
			res := f.must(shard.AppendCommand(AppendHeader(nil, h), &step.command))
			f.end()
			f.restart()
			var got []byte
			if detail, ok := res.Detail.(*shard.Result); ok {
				got = detail.Value
			}
			if (res.Err == nil) != (step.refusal == "") || !strings.Contains(fmt.Sprint(res.Err), step.refusal) ||
				string(got) != string(step.want) {
				t.Errorf("%s: %q, %v", step.name, got, res.Err)
			}
		}
		f.close()
	}
}
