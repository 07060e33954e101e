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
	want := "\n| Flags | Treatment | Notes |\n|---|---|---|\n"
	for i, r := range table {
		var names []string
		for d := range table[i].definitions() {
			names = append(names, "`--"+d.name+"`")
		}
		want += fmt.Sprintf("| %s | %s | %s |\n", strings.Join(names, ", "), r.treatment, r.note)
	}
	clitest.CheckGenerated(t, "../../../../docs/etcd/replacing.md", want, *update)
}
