package apps

import (
	"regexp"
	"strings"
	"testing"
)

const pagePath = "../../../docs/etcd/programs.md"

var (
	codeBlock = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")
	tlsLine   = regexp.MustCompile(`(?m)^.* (#|//) TLS\n`)
	userLine  = regexp.MustCompile(`(?m)^.* (#|//) user\n`)
)

// pageBlock returns a code block of the page. The first one below the heading has the index 0.
func pageBlock(t *testing.T, heading string, index int) string {
	t.Helper()
	return blockOf(t, pagePath, heading, index)
}

func blockOf(t *testing.T, page, heading string, index int) string {
	t.Helper()
	_, section, _ := strings.Cut(readFile(t, page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := codeBlock.FindAllStringSubmatch(section, -1)
	if index >= len(blocks) {
		t.Fatalf("%s has no block %d below %q", page, index, heading)
	}
	return blocks[index][1]
}

// withoutTLS changes a block as the page says for a cluster without TLS.
func withoutTLS(block string) string {
	return strings.ReplaceAll(tlsLine.ReplaceAllString(block, ""), "https://", "http://")
}

// withoutUser changes a block as the page says for a cluster without users.
func withoutUser(block string) string { return userLine.ReplaceAllString(block, "") }
