package main

import (
	"log"
	"strings"
	"testing"
)

func TestEachJobIsFinishedOnce(t *testing.T) {
	var out strings.Builder
	if err := run(log.New(&out, "", 0)); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{"dies": 2, "finishes": 6, "in version 1\n": 6, "results/1 is EVERY": 1} {
		if strings.Count(out.String(), text) != want {
			t.Errorf("want %q %d times in\n%s", text, want, &out)
		}
	}
}
