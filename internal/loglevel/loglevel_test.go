package loglevel

import (
	"log/slog"
	"strings"
	"testing"
)

func TestOverride(t *testing.T) {
	var lines strings.Builder
	var o Override
	log := o.Wrap(slog.New(slog.NewTextHandler(&lines, nil))).With("node", 1).WithGroup("g")
	for _, step := range []struct {
		text  string
		lines int
	}{{"default", 3}, {" DEBUG\r\n", 4}, {"Warning", 2}, {"error", 1}, {"default", 3}} {
		value, err := Canonical(step.text)
		if err != nil {
			t.Fatal(err)
		}
		lines.Reset()
		o.Set(value, log)
		if told := strings.Contains(lines.String(), "overrides --log-level"); told != (value != Default) {
			t.Errorf("%q: the log has %q", step.text, lines.String())
		}
		lines.Reset()
		log.Debug("a")
		log.Info("b")
		log.Warn("c")
		log.Error("d")
		if got := strings.Count(lines.String(), "node=1\n"); got != step.lines {
			t.Errorf("%q: %d lines, want %d", step.text, got, step.lines)
		}
	}
	if _, err := Canonical("loud"); err == nil {
		t.Error("accepted an unknown level")
	}
}
