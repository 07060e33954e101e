package goldentest

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// recorder collects failures instead of failing the test.
type recorder struct {
	testing.TB
	failures []string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

// expect checks that there was one failure with the given text since the last call, or none for "".
func (r *recorder) expect(want string) {
	r.TB.Helper()
	if len(r.failures) != min(len(want), 1) || !strings.Contains(strings.Join(r.failures, ""), want) {
		r.TB.Errorf("failures %q, want %q", r.failures, want)
	}
	r.failures = nil
}

func TestSamples(t *testing.T) {
	t.Chdir(t.TempDir())
	r := &recorder{TB: t}
	check := func(update bool, values ...string) {
		s := NewSamples(r, "v1_x", update)
		for i, v := range values {
			s.Bytes(fmt.Sprint("sample ", i), []byte(v))
		}
		s.Check()
	}
	check(false, "a", "b")
	r.expect("-update writes a new golden file")
	check(true, "a", "b")
	check(false, "a", "b")
	r.expect("")
	check(false, "a", "c")
	r.expect("\"sample 1\", is now\n  63\nand was\n  62")
	check(false, "a")
	r.expect("is now\n(the end)\nand was\nsample 1")
	check(false, "a", "b", "c")
	r.expect("is now\nsample 2\nand was\n(the end)")
}

func TestListGrowsOnlyInTheNewestVersion(t *testing.T) {
	t.Chdir(t.TempDir())
	r := &recorder{TB: t}
	check := func(update bool, lines ...string) map[string]clusterversion.Version {
		l := NewList(r, "kinds", update)
		for _, line := range lines {
			l.Add("%s", line)
		}
		return l.Check()
	}
	writeFile(t, "testdata/v1_kinds.list.golden", "old\n")
	check(false, "old", "new")
	r.expect("no cluster version has these lines in its list \"kinds\":\n  new\n")
	check(true, "old", "new")
	if versions := check(false, "new", "old"); versions["old"] != clusterversion.V1 || versions["new"] != clusterversion.Newest {
		t.Errorf("versions %v", versions)
	}
	r.expect("")
	check(true, "new")
	r.expect(`has "old", which is no longer true`)
	writeFile(t, "testdata/v1_kinds.list.golden", "old\nnew\n")
	check(false, "old", "new")
	r.expect("remove the later line")
}

func TestProbes(t *testing.T) {
	// A kind and flags. Kind 7 has three more bytes, none of them 0. Flag 0x10 needs flag 0x01.
	decode := func(b []byte) error {
		if len(b) < 2 || b[1]&^0x11 != 0 || b[1] == 0x10 || !(b[0] == 1 && len(b) == 2 || b[0] == 7 && len(b) == 5 && !slices.Contains(b[2:], 0)) {
			return errors.New("refused")
		}
		return nil
	}
	l := NewList(t, "probes", false)
	l.Values("kind", []byte{1, 0}, 0, decode)
	l.Flags("flag", []byte{1, 0}, 1, decode)
	l.Extension("strict", []byte{1, 0}, decode)
	l.Extension("lax", []byte{1, 0}, func(b []byte) error { return decode(b[:2]) })
	if want := []string{"kind 1", "kind 7", "flag 0x01", "flag 0x10", "lax with further bytes"}; !slices.Equal(l.lines, want) {
		t.Errorf("lines %q, want %q", l.lines, want)
	}
}

func TestConstants(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"a.go":      "package p\nimport \"time\"\ntype kind byte\nconst (\nfirst kind = iota + 1\nsecond\n)\nconst pause = time.Second\nconst (\nkey = \"k\"\nother = \"o\"\n)",
		"b.go":      "package p\nconst elsewhere kind = 9",
		"b_test.go": "package p\nconst ofTests kind = 10",
	} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	l := NewList(t, "constants", false)
	l.Constants("kind", "kind")
	l.Constants("key", "other")
	if want := []string{"kind 1", "kind 2", "kind 9", `key "k"`, `key "o"`}; !slices.Equal(l.lines, want) {
		t.Errorf("lines %q, want %q", l.lines, want)
	}
}
