package subprocess

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
)

// Output is what a command has printed, and its exit code.
type Output struct {
	Stdout, Stderr string
	Code           int // -1: it did not start, or was killed; Stderr ends with the reason
}

// Run runs a command to its end.
func Run(cmd *exec.Cmd) Output {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState.ExitCode() < 0 {
		stderr.WriteString(err.Error())
	}
	return Output{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// Decode decodes the JSON document of a command into v, unless that is nil. If the command has
// failed, it decodes all the same, and returns an error.
func (o Output) Decode(v any) (err error) {
	if v != nil {
		err = json.Unmarshal([]byte(o.Stdout), v)
	}
	if o.Code != 0 {
		return fmt.Errorf("exit code %d: %s%s", o.Code, o.Stdout, o.Stderr)
	}
	return err
}
