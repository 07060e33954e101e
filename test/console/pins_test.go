package console

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// pinsAreListed compares the page with the command line, and runs the commands of a pinned shard.
func (s *suite) pinsAreListed(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/pins")
	b.awaitText("No prefix is pinned")
	prefixes := []string{"pinned/", escaped("pinned/" + hostileText)}
	for i, flags := range [][]string{nil, {"--leader", "2"}} {
		s.run(t, append([]string{"placement", "pin", "--prefix", prefixes[i], "--nodes", "1,2,3"}, flags...)...)
		defer s.run(t, "placement", "unpin", "--prefix", prefixes[i])
	}
	var rows []string
	for _, line := range strings.Split(strings.TrimSpace(s.run(t, "placement", "pins")), "\n")[1:] {
		rows = append(rows, regexp.MustCompile(`  +`).ReplaceAllString(line, "|"))
	}
	b.visit("pins")
	b.await(`[...document.querySelectorAll('tbody tr')].map((row) => [...row.cells].map((cell) => cell.innerText).join('|'))
		.join('\n') === %s`, strings.Join(rows, "\n"))
	b.inspectBoth("pins")
	offered := b.offered()

	b.click("pinned/")
	b.expectTexts("td a[href='#/pins']", "pinned", "pinned", "pinned")
	b.visit("shards")
	if marks := b.texts("td a[href='#/pins']"); len(marks) != 3 || len(b.texts("tbody tr")) < 6 {
		t.Errorf("%d shards are marked:\n%s", len(marks), b.text())
	}
	b.inspectBoth("pinned-shards")
	for i, where := range []string{"nodes 1, 2, 3", "nodes 1, 2, 3 with leader 2"} {
		b.visit("shards/" + s.shardOf(t, prefixes[i]))
		b.await(`[...document.querySelectorAll('dd')].some((fact) => fact.textContent.endsWith(%s))`, "is pinned to "+where)
		offered = append(offered, b.offered()...)
	}
	b.inspectBoth("pinned-shard")
	for _, line := range slices.Compact(offered) {
		s.paste(t, line)
	}
}
