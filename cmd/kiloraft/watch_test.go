package main

import (
	"strings"
	"testing"
)

func TestWatchUsage(t *testing.T) {
	for args, want := range map[string]string{
		"b a": "END is before START", "a a": "the range is empty", "a --key a": "not both", "--prefix a --key a": "not both", "a --prefix a": "not both",
		"--key=": "it is empty", "--from 0": "must be a number", "--once": "give --from",
	} {
		if r := (command{}).run(t, strings.Fields("watch "+args)...); r.code != exitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}
