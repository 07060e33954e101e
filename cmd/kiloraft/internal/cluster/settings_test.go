package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func serveSettings(t *testing.T) string {
	dropRate := &kiloraftpb.Setting{Name: "kv.drop_rate", Kind: "integer", Value: "50000", Default: "50000", Min: "0", Max: "10000000",
		Doc: "old versions that a node drops per second; 0 pauses"}
	retention := &kiloraftpb.Setting{Name: "kv.retention", Kind: "duration", Value: "5s", Default: "10m", Min: "1s", Max: "30d", Set: true,
		Doc: "how long old versions can be read"}
	return clitest.Serve(t, &clitest.Cluster{
		Settings: []*kiloraftpb.Setting{dropRate, retention},
		OnSetSetting: func(q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
			switch q.GetName() {
			case "kv.retention":
				return nil, &shard.InvalidError{Field: "kv.retention", Reason: `cannot be "` + q.GetValue() + `": it is a duration from 1s to 30d`}
			case "kv.drop_rate":
				dropRate.Value, dropRate.Set = q.GetValue(), true
				return &kiloraftpb.SetSettingResponse{Setting: dropRate}, nil
			}
			return nil, errors.New("broken")
		},
	})
}

func TestSettingsGet(t *testing.T) {
	address := serveSettings(t)
	clitest.Command{}.Run(t, "settings", "get", "kv.retention", "--endpoints", address).Prints(t, "5s\n")
	clitest.Command{}.Run(t, "settings", "get", "kv.frob", "--endpoints", address).Fails(t, cli.ExitUsage, `there is no setting "kv.frob"`)
}

func TestSettingsList(t *testing.T) {
	address := serveSettings(t)
	clitest.Command{}.Run(t, "settings", "list", "-o", "json", "--endpoints", address).IsJSON(t, cli.ExitDone,
		`[{"name":"kv.drop_rate","value":50000,"kind":"integer","default":50000,"min":0,"max":10000000,"set":false,"description":"old versions that a node drops per second; 0 pauses"},`+
			`{"name":"kv.retention","value":"5s","kind":"duration","default":"10m","min":"1s","max":"30d","set":true,"description":"how long old versions can be read"}]`)
	r := clitest.Command{}.Run(t, "settings", "list", "--endpoints", address)
	want := `SETTING       VALUE  DEFAULT  ALLOWED        DESCRIPTION
kv.drop_rate  50000  50000    0 to 10000000  old versions that a node drops per second; 0 pauses
kv.retention  5s     10m      1s to 30d      how long old versions can be read
`
	r.Prints(t, want)
	for line := range strings.Lines(r.Stdout) {
		if len(line) > 101 {
			t.Errorf("a line of %d columns: %s", len(line)-1, line)
		}
	}
}

func TestSettingsListShowsUnreadableSetting(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{Settings: []*kiloraftpb.Setting{{Name: "kv.retention", Kind: "duration", Value: "10m", Problem: "no known format"}}})
	clitest.Command{}.Run(t, "settings", "list", "--endpoints", address).Succeeds(t, "kv.retention: nodes cannot parse its value and are using the previous one; set it again: no known format\n")
}

func TestSettingsSet(t *testing.T) {
	address := serveSettings(t)
	clitest.Command{}.Run(t, "settings", "set", "kv.drop_rate", "100000", "--endpoints", address).Prints(t, "kv.drop_rate is now 100000; all nodes apply it within seconds\n")
	clitest.Command{}.Run(t, "settings", "set", "kv.drop_rate", "7", "-o", "json", "--endpoints", address).HasJSON(t, `{"name": "kv.drop_rate", "value": 7, "set": true}`)
	r := clitest.Command{}.Run(t, "settings", "set", "kv.retention", "0s", "--endpoints", address)
	if r.Code != cli.ExitUsage || !strings.HasPrefix(r.Stderr, `kiloraft: settings set: kv.retention cannot be "0s": it is a duration from 1s to 30d`) {
		t.Errorf("a value out of bounds: %+v", r)
	}
	if r := (clitest.Command{}).Run(t, "settings", "set", "kv.odd", "1", "--endpoints", address); r.Code != cli.ExitFailed || !strings.HasPrefix(r.Stderr, "kiloraft: settings set: ") || !strings.Contains(r.Stderr, "broken") {
		t.Errorf("a failure: %+v", r)
	}
}

// TestSettingThatCanBeTurnedOff checks that the table shows 0 besides the range of allowed values.
func TestSettingThatCanBeTurnedOff(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{Settings: []*kiloraftpb.Setting{{Name: "split.size", Kind: "bytes", Value: "0B", Min: "64KiB", Max: "1TiB", ZeroAllowed: true}}})
	clitest.Command{}.Run(t, "settings", "list", "--endpoints", address).Succeeds(t, "0, or 64KiB to 1TiB")
}

// Nodes of earlier releases read only the canonical form.
func TestSettingsAreSentInCanonicalForm(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnSetSetting: func(q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
		return &kiloraftpb.SetSettingResponse{Setting: &kiloraftpb.Setting{Name: q.GetName(), Value: q.GetValue()}}, nil
	}})
	for _, c := range []struct{ name, text, want string }{
		{"split.size", "1.5g\r", "split.size is now 1536MiB;"}, {"KV.Retention", "2 hours", "kv.retention is now 2h;"},
		{"placement.paused", "on", "placement.paused is now true;"}, {"of.a.newer.node", "Some\r", "of.a.newer.node is now Some;"},
	} {
		if r := (clitest.Command{}).Run(t, "settings", "set", c.name, c.text, "--endpoints", address); !strings.HasPrefix(r.Stdout, c.want) {
			t.Errorf("%s %q: %+v", c.name, c.text, r)
		}
	}
}
