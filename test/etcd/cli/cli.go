// Package cli runs commands of the binary KILORAFT, as an operator does.
package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

const timeout = time.Minute

// Run runs a command on a cluster. If v is not nil, it decodes the command's JSON document into v.
//
// A shard refuses to split or move during another change, which placement or the nemesis may have begun. Run waits for that.
func Run(ctx context.Context, endpoints string, v any, args ...any) error {
	var words []string
	for _, a := range append(args, "--endpoints", endpoints, "--timeout", timeout, "--output=json") {
		words = append(words, fmt.Sprint(a))
	}
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		var stderr strings.Builder
		cmd := exec.CommandContext(ctx, os.Getenv("KILORAFT"), words...)
		cmd.Stderr = &stderr
		switch text, err := cmd.Output(); {
		case err == nil && v == nil:
			return nil
		case err == nil:
			return json.Unmarshal(text, v)
		case !strings.Contains(stderr.String(), "is not ready for this") || time.Since(began) > timeout:
			return fmt.Errorf("%v: %w: %s", cmd, err, &stderr)
		}
	}
}
