package e2e

import (
	"regexp"
	"testing"
)

// ofTheMachine matches the findings that a crowded or nearly full machine causes under any set-up.
var ofTheMachine = regexp.MustCompile(`^(slow:|slow disk:|slow requests from |low disk space:)`)

// expectCleanDoctor takes the output of `doctor -o json`.
func expectCleanDoctor(t *testing.T, output string) {
	t.Helper()
	var report struct {
		Findings []struct{ Severity, About, What string }
	}
	decodeJSON(t, output, &report)
	if report.Findings == nil {
		t.Errorf("doctor has failed: %s", output)
	}
	for _, f := range report.Findings {
		if f.Severity != "note" && !ofTheMachine.MatchString(f.What) {
			t.Errorf("doctor finds %+v", f)
		}
	}
}
