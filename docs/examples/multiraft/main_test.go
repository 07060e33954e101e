package main

import (
	"log"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// The test asserts counts and never times, so a loaded machine only makes it slower.
func TestExampleShowsTheDesign(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	var out strings.Builder
	if err := run(t.Context(), log.New(&out, "", 0)); err != nil {
		t.Fatalf("%v, after\n%s", err, &out)
	}
	t.Logf("\n%s", &out)
	count := func(what string) int {
		match := regexp.MustCompile(`(\d+) ` + what).FindStringSubmatch(out.String())
		if match == nil {
			t.Fatalf("the output has no number before %q", what)
		}
		n, _ := strconv.Atoi(match[1])
		return n
	}
	for claim, holds := range map[string]bool{
		"each increment is an entry": count("log entries") >= 10*counters,
		"entries share syncs":        count("entries per sync") >= 2,
		"messages share frames":      count("Raft messages shared") >= 2*count("frames"),
		"all replicas sleep":         count("replicas sleep") == 3*counters,
		"idle groups send nothing":   count("Raft messages in a second") == 0,
		"the stopped node led":       count("groups, and stopped") > 0,
		"all increments are counted": count("acknowledged increments") >= 12*counters,
	} {
		if !holds {
			t.Errorf("the output does not show that %s", claim)
		}
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("the example has left %v behind: %v", left, err)
	}
}
