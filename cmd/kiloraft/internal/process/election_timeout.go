package process

import (
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

// electionTimeoutFlag is a positive duration. A number without a unit counts milliseconds, as it does in etcd.
type electionTimeoutFlag time.Duration

func (f *electionTimeoutFlag) String() string { return time.Duration(*f).String() }
func (f *electionTimeoutFlag) Type() string   { return "timeout" }

func (f *electionTimeoutFlag) Set(text string) error {
	text = input.Clean(text)
	if _, err := strconv.ParseUint(text, 10, 64); err == nil {
		text += "ms"
	}
	d, err := input.ParseDuration(text)
	if err != nil || d <= 0 {
		return cli.Usagef("must be a duration, like 500ms or 5s, or a number of milliseconds")
	}
	*f = electionTimeoutFlag(d)
	return nil
}
