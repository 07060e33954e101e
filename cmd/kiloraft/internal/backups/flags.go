package backups

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// noArguments is cli.NoArguments with advice for its two usual causes.
func noArguments(cmd *cobra.Command, args []string) error {
	flag := "from"
	if cmd.Flag(flag) == nil {
		flag = "to"
	}
	err := cli.NoArguments(cmd, args)
	switch {
	case err == nil:
		return nil
	case cmd.Flags().Changed("time"):
		return cli.Usagef("%v; a --time with spaces needs quotes", err)
	case !cmd.Flags().Changed(flag):
		return cli.Usagef("%v; did you mean --%s %s?", err, flag, args[0])
	}
	return err
}

// rateFlag is bytes per second; 0 is no limit.
type rateFlag int64

// rateMin refuses a number whose unit was forgotten.
const rateMin = 1 << 10

func (f *rateFlag) String() string { return input.FormatSize(int64(*f)) }
func (f *rateFlag) Type() string   { return "rate" }

func (f *rateFlag) Set(text string) error {
	n, err := input.ParseRate(text)
	if err != nil {
		return err
	}
	if n > 0 && n < rateMin {
		return cli.Usagef("must be at least 1KiB, or 0 for no limit; is a unit missing, as in 50MiB?")
	}
	*f = rateFlag(n)
	return nil
}

// timeFlag is an instant. It is zero if the flag is not given.
type timeFlag struct {
	time.Time
	text string        // as it was given
	ago  time.Duration // 0 unless it was given as a distance from now
}

func (f *timeFlag) Type() string { return "time" }

func (f *timeFlag) String() string {
	if f.IsZero() {
		return ""
	}
	return f.UTC().Format(time.RFC3339Nano)
}

func (f *timeFlag) Set(text string) (err error) {
	now := time.Now().Truncate(time.Millisecond)
	if f.Time, err = input.ParseTime(text, now); err == nil && f.Unix() <= 0 {
		return cli.Usagef("must be after the start of 1970") // Go's zero time would mean the newest revision
	}
	if err != nil && !strings.ContainsAny(text, " :@") { // the shell may have cut it
		return fmt.Errorf("%w; a time with spaces needs quotes", err)
	}
	f.text, f.ago = text, 0
	if later, _ := input.ParseTime(text, now.Add(time.Second)); !later.Equal(f.Time) {
		f.ago = now.Sub(f.Time)
	}
	return err
}

// revisionFlag is 0 if the flag is not given.
type revisionFlag shard.Revision

func (f *revisionFlag) Type() string { return "revision" }

func (f *revisionFlag) String() string {
	if *f == 0 {
		return ""
	}
	return output.Decimal(uint64(*f))
}

func (f *revisionFlag) Set(text string) error {
	r, err := cli.ParseRevision(text)
	*f = revisionFlag(r)
	return err
}
