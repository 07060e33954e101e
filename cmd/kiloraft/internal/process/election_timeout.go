package process

import (
	"log/slog"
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
	text = input.Digits(text)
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

// usefulTimeoutMin is about the shortest lease. No leader is replaced before its lease has expired.
const usefulTimeoutMin = 300 * time.Millisecond

// warnOfShortTimeout catches a number that was meant as seconds.
func warnOfShortTimeout(log *slog.Logger, timeout time.Duration) {
	if timeout < usefulTimeoutMin {
		log.Warn("--election-timeout is shorter than a failover can be; a number without a unit means milliseconds, "+
			"so write 5s for seconds", "value", timeout, "effective", usefulTimeoutMin)
	}
}
