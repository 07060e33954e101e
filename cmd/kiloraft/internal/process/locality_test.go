package process

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

func TestALocalityWithoutAValueIsNone(t *testing.T) {
	var logged strings.Builder
	log := slog.New(slog.NewTextHandler(&logged, nil))
	if l, err := parseLocality(log, "zone="); l != "" || err != nil || !strings.Contains(logged.String(), "WARN") {
		t.Errorf("%q, %v, and the log %q", l, err, &logged)
	}
	if l, err := parseLocality(log, "region=eu,zone="); err == nil {
		t.Errorf("half a locality is read as %q", l)
	}
}

func FuzzParseLocality(f *testing.F) {
	f.Add("zone=")
	f.Add(" region=eu, zone=a,")
	f.Fuzz(func(t *testing.T, text string) {
		l, err := parseLocality(slog.New(slog.DiscardHandler), text)
		if err != nil {
			return
		}
		if again, err := shard.ParseLocality(string(l)); err != nil || again != l {
			t.Errorf("%q became %q, %v", l, again, err)
		}
	})
}

func TestLocalitiesAsPeopleTypeThem(t *testing.T) {
	const both, rejected = "region=eu,zone=a", "rejected"
	for typed, want := range map[string]string{ // | separates two flags
		both: both, "region=eu|zone=a": both, both + "|" + both: both, "|" + both: both,
		`region="eu", zone = 'a';`: both, `"region=eu","zone=a"`: both,

		"city=xi'an,rack=r[1]":           "city=xi'an,rack=r[1]",
		"topology.kubernetes.io/zone=東京": "topology.kubernetes.io/zone=東京",
		"region=us,zone=b|" + both:       both + " warning",
		"zone=a|region=eu":               "zone=a,region=eu warning",
		"zone=a|":                        " warning",

		both + "|zone=b": rejected, "region=eu|zone=": rejected, "region=eu;zone=a": rejected, "eu|zone=a": rejected,
		"region=eu zone=a": rejected, "zone=$(ZONE)": rejected, "zone=${ZONE}": rejected, "zone=$ZONE": rejected,
		"zone={{zone}}": rejected, "zone=<zone>": rejected, "zone=%ZONE%": rejected, "[" + both + "]": rejected,
		"“zone=a”": rejected, "zone=a\u00a0b": rejected, "zone=\xff": rejected, "eu,zone=": rejected,
	} {
		var logged strings.Builder
		got, err := parseLocality(slog.New(slog.NewTextHandler(&logged, nil)), strings.Split(typed, "|")...)
		if err != nil {
			got = rejected
		} else if logged.Len() > 0 {
			got += " warning"
		}
		if string(got) != want {
			t.Errorf("%q: got %q, %v; want %q", typed, got, err, want)
		}
	}
}

func TestEverySourceOfALocality(t *testing.T) {
	t.Setenv("TMPDIR", os.TempDir()) // a member sets it
	const want = "region=eu,zone=a"
	for _, c := range []struct{ args, variable, file string }{
		{"start --insecure --store s --locality region=eu --locality zone=a", "", ""},
		{"start --insecure --store s --config f", "", "locality: [region=eu, zone=a]"},
		{"etcd --locality region=eu --locality zone=a", "", ""},
		{"etcd", "KILORAFT_LOCALITY", ""},
		{"etcd", "ETCD_LOCALITY", ""},
		{"etcd --config-file f", "ETCD_LOCALITY", "name: a"},
		{"etcd --config-file f", "", "locality: region=eu\nlocality: zone=a"},
		{"etcd --config-file f --locality region=eu", "", "locality: zone=a"},
	} {
		t.Chdir(t.TempDir())
		if err := os.WriteFile("f", []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		var got shard.Locality
		command := clitest.Command{Env: map[string]string{c.variable: want},
			Commands: withServer(func(_ context.Context, c server.Config) error { got = c.Locality; return nil })}
		args := strings.Fields(c.args)
		if r := command.Run(t, args...); r.Code != cli.ExitDone || got != want {
			t.Errorf("%+v: got %q, %+v", c, got, r)
		}
		if args[0] == "etcd" {
			command.Run(t, append(args, "--check", "--memory=1GiB")...).Succeeds(t,
				"honoured  --locality=region=eu", "zone=a\n", "honoured  --memory=1GiB")
		}
	}
}
