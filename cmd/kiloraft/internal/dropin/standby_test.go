package dropin

import (
	"os"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

func TestFormsOfStandby(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"with": "standby: true", "without": "name: a"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args, variable string
		want           bool
	}{
		{"", "", false},
		{"--standby", "", true},
		{"", "KILORAFT_STANDBY=1", true},
		{"", "ETCD_STANDBY=true", true},
		{"--standby=false", "KILORAFT_STANDBY=true", false},
		{"--config-file with", "", true},
		{"--config-file without --standby", "", true},
		{"--config-file without", "ETCD_STANDBY=true", true},
	} {
		if got := start(t, c.args, c.variable).Config.Standby; got != c.want {
			t.Errorf("%s %s: got %v", c.variable, c.args, got)
		}
	}
	if _, err := translate("", "ETCD_STANDBY=ture"); err == nil {
		t.Error("a mistyped variable founds a cluster that serves")
	}
}

func TestStandbyLeavesEtcdsDataAlone(t *testing.T) {
	t.Chdir(t.TempDir())
	check := func(want string) {
		t.Helper()
		var out strings.Builder
		f, _ := Parse([]string{"--check", "--standby"}, nil)
		if err := f.Check(t.Context(), &out); !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s%v", want, &out, err)
		}
	}
	check("a new cluster will be a standby")
	dir := datadir.Dir("default.etcd")
	if err := datadir.WriteFile(dir.Database(), []byte("etcd's keys")); err != nil {
		t.Fatal(err)
	}
	check("refused   --standby needs an empty data directory")
	if _, err := translate("--standby"); err == nil || !strings.Contains(err.Error(), "remove --standby") {
		t.Errorf("got %v", err)
	}
	if files, _ := os.ReadDir(dir.File("")); len(files) != 1 {
		t.Errorf("the directory has %v", files)
	}
}
