package clitest

import (
	"os"
	"strings"
	"testing"
)

// CheckGenerated fails unless the generated end of a page of the manual is want. With update it writes that end.
func CheckGenerated(t testing.TB, page, want string, update bool) {
	t.Helper()
	const marker = "<!-- make generate writes the rest of this page. -->\n"
	content, err := os.ReadFile(page)
	head, got, _ := strings.Cut(string(content), marker)
	if err == nil && update {
		got, err = want, os.WriteFile(page, []byte(head+marker+want), 0o644)
	}
	if err != nil || got != want {
		t.Errorf("%s is stale: run make generate (%v)", page, err)
	}
}
