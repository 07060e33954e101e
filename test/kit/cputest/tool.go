package cputest

import (
	"os"
	"os/exec"
	"testing"
)

// NeedTool skips a test if a program is not installed. CI sets KILORAFT_REQUIRE_TOOLS, which makes it fail instead.
func NeedTool(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err == nil {
		return
	}
	if os.Getenv("KILORAFT_REQUIRE_TOOLS") != "" {
		t.Fatalf("%s is not installed; add it to the tools in .ci/run", program)
	}
	t.Skipf("%s is not installed", program)
}
