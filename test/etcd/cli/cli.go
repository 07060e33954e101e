// Package cli runs commands of the binary KILORAFT, as an operator does.
package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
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
		cmd := subprocess.Command(ctx, os.Getenv("KILORAFT"), words...)
		switch o := subprocess.Run(cmd); {
		case o.Code == 0:
			return o.Decode(v)
		case !strings.Contains(o.Stderr, "is not ready for this") || time.Since(began) > timeout:
			return fmt.Errorf("%v: exit code %d: %s", cmd, o.Code, o.Stderr)
		}
	}
}
