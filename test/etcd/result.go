package main

import (
	"regexp"
	"strings"
)

// excerptLines bounds what is shown of a failed test's output.
const excerptLines = 20

// result counts the tests of a suite, without subtests. A repeated test counts once, and has failed if it ever did.
type result struct {
	passed, failed, skipped int
	excerpt                 string // the last lines of each failed test
	faults                  string
	version                 string // of the program under test, from a line "version: 1.2.3"
}

var testLine = regexp.MustCompile(`^(?:=== (RUN)|--- (PASS|FAIL|SKIP):) +([^/\s]+)(?:\s|$)`)

// summarize reads the output of `go test -v`. A test that began and never ended has failed.
func summarize(log string) (r result) {
	states := map[string]string{}
	var recent []string
	for line := range strings.Lines(log) {
		if strings.HasPrefix(line, " ") || strings.HasPrefix(line, "---") { // not the logs of libraries
			recent = append(recent[max(0, len(recent)+1-excerptLines):], line)
		}
		if version, ok := strings.CutPrefix(line, "version: "); ok {
			r.version = strings.TrimSpace(version)
		}
		m := testLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		state, name := m[1]+m[2], m[3]
		if state == "FAIL" {
			r.excerpt += strings.Join(recent, "")
		}
		if states[name] != "FAIL" {
			states[name] = state
		}
		recent = nil
	}
	for _, state := range states {
		switch state {
		case "PASS":
			r.passed++
		case "SKIP":
			r.skipped++
		default:
			r.failed++
		}
	}
	return r
}
