package clitest

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// Result is the outcome of a command.
type Result struct {
	Code           int
	Stdout, Stderr string

	args []string
}

// Is checks the exit code and all that the command has written.
func (r Result) Is(t *testing.T, code int, stdout, stderr string) {
	t.Helper()
	if r.Code != code || r.Stdout != stdout || r.Stderr != stderr {
		t.Errorf("%+v\nwant exit code %d, stdout %q and stderr %q", r, code, stdout, stderr)
	}
}

// Prints checks that the command has succeeded with exactly this standard output.
func (r Result) Prints(t *testing.T, stdout string) {
	t.Helper()
	r.Is(t, cli.ExitDone, stdout, r.Stderr)
}

// Succeeds checks that the command has succeeded, and that its standard output contains all parts.
func (r Result) Succeeds(t *testing.T, parts ...string) {
	t.Helper()
	if r.Code != cli.ExitDone || !containsAll(r.Stdout, parts) {
		t.Errorf("%+v\nwant success, with %q in stdout", r, parts)
	}
}

// Fails checks that the command has ended with an exit code and no output, and that its standard error contains all parts.
func (r Result) Fails(t *testing.T, code int, parts ...string) {
	t.Helper()
	if r.Code != code || r.Stdout != "" || !containsAll(r.Stderr, parts) {
		t.Errorf("%+v\nwant exit code %d, no stdout, and %q in stderr", r, code, parts)
	}
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// IsJSON checks the exit code, and that the standard output is the document want, but for its white space.
func (r Result) IsJSON(t *testing.T, code int, want string) {
	t.Helper()
	var got bytes.Buffer
	if err := json.Compact(&got, []byte(r.Stdout)); err != nil || r.Code != code || got.String() != want {
		t.Errorf("%+v, %v\nwant exit code %d and %s", r, err, code, want)
	}
}

// HasJSON checks that the command has succeeded with the document want. Its objects may have more fields than those of want.
func (r Result) HasJSON(t *testing.T, want string) {
	t.Helper()
	var got, wanted any
	ReadJSON(t, r, &got)
	if err := json.Unmarshal([]byte(want), &wanted); err != nil || !covers(got, wanted) {
		t.Errorf("%+v, %v\nwant at least %s", r, err, want)
	}
}

func covers(got, want any) bool {
	switch want := want.(type) {
	case []any:
		list, ok := got.([]any)
		return ok && slices.EqualFunc(list, want, covers)
	case map[string]any:
		object, ok := got.(map[string]any)
		for field, value := range want {
			ok = ok && covers(object[field], value)
		}
		return ok
	}
	return got == want
}

// ReadJSON reads the output of a successful command, which must be one JSON document.
func ReadJSON(t *testing.T, r Result, v any) {
	t.Helper()
	if r.Code != cli.ExitDone {
		t.Fatalf("exit %d: %s", r.Code, r.Stderr)
	}
	d := json.NewDecoder(strings.NewReader(r.Stdout))
	if err := d.Decode(v); err != nil {
		t.Fatalf("%v in %q", err, r.Stdout)
	}
	if d.More() {
		t.Fatalf("more than one document in %q", r.Stdout)
	}
}
