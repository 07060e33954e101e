package output

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
)

func TestConfirmationNeedsTheWholeWord(t *testing.T) {
	for typed, want := range map[string]bool{"recover\n": true, " recover \n": true, "recover": true, "": false, "y\n": false, "yes\n": false, "Recover\n": false, "recover 1\n": false} {
		var asked bytes.Buffer
		s := &Streams{Stdin: strings.NewReader(typed), Stderr: &asked}
		if got := s.Confirmed(context.Background(), "recover", "to go on"); got != want || !strings.Contains(asked.String(), `Type "recover"`) {
			t.Errorf("%q: %v, asked %q", typed, got, asked.String())
		}
	}
}

// Nobody has to press Ctrl-C twice.
func TestCtrlCEndsAQuestion(t *testing.T) {
	silent, typed := io.Pipe()
	defer typed.Close()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	s := &Streams{Stdin: silent, Stderr: io.Discard}
	if s.Confirmed(ctx, "delete", "to go on") {
		t.Error("it counts as confirmed")
	}
}
