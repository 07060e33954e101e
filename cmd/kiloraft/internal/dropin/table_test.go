package dropin

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

//go:generate go test -run TestManualHasTheTable -update

var update = flag.Bool("update", false, "write the table of flags into the manual")

func TestManualHasTheTable(t *testing.T) {
	const page, marker = "../../../../docs/etcd/replacing.md", "<!-- make generate writes the rest of this page. -->\n"
	want := "\n| flags | are | note |\n|---|---|---|\n"
	for i, r := range table {
		var names []string
		for d := range table[i].definitions() {
			names = append(names, "`--"+d.name+"`")
		}
		want += fmt.Sprintf("| %s | %s | %s |\n", strings.Join(names, ", "), r.treatment, r.note)
	}
	content, err := os.ReadFile(page)
	head, got, _ := strings.Cut(string(content), marker)
	if err == nil && *update {
		got, err = want, os.WriteFile(page, []byte(head+marker+want), 0o644)
	}
	if err != nil || got != want {
		t.Errorf("%s is stale: run make generate (%v)", page, err)
	}
}
