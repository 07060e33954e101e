package dropin

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

//go:generate go test -run TestManualHasTheTable -update

var update = flag.Bool("update", false, "write the table of flags into the manual")

func TestManualHasTheTable(t *testing.T) {
	want := "\n| Flags | Status | Notes |\n|---|---|---|\n"
	addRow := func(names []string, status, note string) {
		want += fmt.Sprintf("| %s | %s | %s |\n", strings.Join(names, ", "), status, note)
	}
	var ignoredNames, rejectedNames []string // explained in prose
	for _, r := range table {
		var names []string
		for d := range r.definitions() {
			names = append(names, "`--"+d.name+"`")
		}
		switch r.treatment {
		case honoured:
			addRow(names, string(honoured), r.note)
		case own:
			addRow(names, "Kiloraft only", r.note)
		case ignored:
			ignoredNames = append(ignoredNames, names...)
		case refused, leftOver:
			rejectedNames = append(rejectedNames, names...)
		default:
			t.Fatalf("the manual has no row for the treatment %q", r.treatment)
		}
	}
	addRow(ignoredNames, string(ignored), "See [Ignored flags](../etcd/replacing.md#ignored-flags).")
	addRow(rejectedNames, string(refused), "See [Rejected flags](#rejected-flags).")
	clitest.CheckGenerated(t, "../../../../docs/reference/etcd-flags.md", want, *update)
}
