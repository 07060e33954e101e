package dropin

import (
	"os"
	"strings"
	"testing"
)

// test/etcd/migration checks the files of a real etcd.
func TestCheckListsAllRefusalsAndChangesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	f, err := Parse(strings.Fields("--check --log-outputs log --log-level loud --host-whitelist a --enable-v2 "+
		"--listen-client-urls https://localhost:1 --cert-file gone --key-file gone --tls-min-version 9"),
		[]string{"ETCD_DISCOVERY_PASSWORD=hidden", "ETCD_NOPE=hidden"})
	var out strings.Builder
	if err != nil || f.Check(t.Context(), &out) == nil {
		t.Fatal(err, &out)
	}
	for _, want := range []string{"refused   --host-whitelist", "refused   --log-level", "refused   --tls-min-version",
		"cannot be read", "ignored   --enable-v2", "unknown   ETCD_NOPE", "default.etcd has no data"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s", want, &out)
		}
	}
	if files, _ := os.ReadDir("."); len(files) > 0 || strings.Contains(out.String(), "hidden") {
		t.Errorf("it has made %v, and says\n%s", files, &out)
	}
}

func TestCheckListsLocalities(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct {
		args, variable string
		want           []string
	}{
		{"--locality region=eu --locality zone=a", "", []string{"region=eu", "zone=a"}},
		{"", "ETCD_LOCALITY=zone=b", []string{"zone=b"}},
		{"", "KILORAFT_LOCALITY=zone=c", []string{"zone=c"}},
	} {
		f, err := Parse(strings.Fields("--check "+c.args), strings.Fields(c.variable))
		var out strings.Builder
		if err != nil || f.Check(t.Context(), &out) != nil {
			t.Fatal(err, &out)
		}
		for _, want := range c.want {
			if !strings.Contains(out.String(), "honoured  --locality="+want+"\n") {
				t.Errorf("%q is missing in\n%s", want, &out)
			}
		}
	}
}

func TestDiskWithoutASizeIsNotFull(t *testing.T) {
	for capacity, refused := range map[uint64]bool{0: false, 1 << 30: true} {
		var text strings.Builder
		r := report{w: &text}
		r.needSpace("dir", 1<<20, capacity, 0)
		if r.refused != refused {
			t.Errorf("with a capacity of %d: %s", capacity, &text)
		}
	}
}
