package output

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/describe"
)

func TestFold(t *testing.T) {
	for _, c := range []struct {
		text          string
		width, indent int
		want          string
	}{
		{"a line that is short", 20, 2, "a line that is short"},
		{"a line that is longer", 20, 2, "a line that is\n  longer"},
		{"a line that is longer", 0, 2, "a line that is longer"},
		{"first\n    of two lines which are indented", 20, 2, "first\n    of two lines\n    which are\n    indented"},
		{"node 3   " + strings.Repeat("x", 20) + " y", 20, 2, "node 3  \n  " + strings.Repeat("x", 20) + "\n  y"},
		{"\x1b[32mhealthy\x1b[0m   3 of 3", 20, 2, "\x1b[32mhealthy\x1b[0m   3 of 3"},
	} {
		if got := Fold(c.text, c.width, c.indent); got != c.want {
			t.Errorf("%q in %d columns:\n%q, want\n%q", c.text, c.width, got, c.want)
		}
	}
}

func TestFitRows(t *testing.T) {
	rows := [][]string{{"SETTING", "VALUE", "DESCRIPTION"}, {"kv.retention", "10m", "how long old versions can be read"}}
	want := [][]string{{"SETTING", "VALUE", "DESCRIPTION"}, {"kv.retention", "10m", "how long old"}, {"", "", "versions can"}, {"", "", "be read"}}
	if got := fitRows(rows, 34); !slices.EqualFunc(got, want, slices.Equal[[]string]) {
		t.Errorf("%q", got)
	}
	if got := fitRows(rows, 100); !slices.EqualFunc(got, rows, slices.Equal[[]string]) {
		t.Errorf("a table that fits has changed: %q", got)
	}
	if got := fitRows(rows, 5); len(got) < 3 { // no word is broken
		t.Errorf("%q", got)
	}
}

// Characters that take two columns of a terminal do not upset a table.
func TestTablesOfWideCharacters(t *testing.T) {
	var b strings.Builder
	if err := WriteTable(&b, []string{"KEY", "NODE"}, [][]string{{"用户/1", "1"}, {"größe", "22"}}); err != nil {
		t.Fatal(err)
	}
	if want := "KEY     NODE\n用户/1  1\ngröße   22\n"; b.String() != want {
		t.Errorf("the table is\n%swant\n%s", b.String(), want)
	}
	for widthMax, want := range map[int]string{6: "用户/1", 5: "用户…", 4: "用…", 1: "…"} {
		if got := describe.Truncate("用户/1", widthMax); got != want {
			t.Errorf("in %d columns: %q, want %q", widthMax, got, want)
		}
	}
}
