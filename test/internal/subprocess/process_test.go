package subprocess

import (
	"syscall"
	"testing"
	"time"
)

func TestStopKillsAProcessThatIgnoresTheSignal(t *testing.T) {
	p := StartInTest(t, Command(t.Context(), "sh", "-c", "trap '' TERM; echo is ready; exec sleep 60"))
	if line, err := p.AwaitLog(time.Minute, "ready", "is"); line != "is ready" {
		t.Fatalf("%q, %v", line, err)
	}
	if err := p.Stop(syscall.SIGTERM, 10*time.Millisecond); err == nil || p.Running() {
		t.Errorf("%v, running: %v", err, p.Running())
	}
}

func TestAwaitLogEndsWithTheProcess(t *testing.T) {
	t.Setenv("KILORAFT_STORE", "inherited")
	p := StartInTest(t, Command(t.Context(), "sh", "-c", "echo store=$KILORAFT_STORE >&2; exit 3"))
	if _, err := p.AwaitLog(time.Hour, "ready"); err == nil || p.State().ExitCode() != 3 || p.Log() != "store=\n" {
		t.Errorf("%v, %v, log %q", err, p.State(), p.Log())
	}
}
