package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestPlainErrors(t *testing.T) {
	cc := &Context{Global: globalFlags{Timeout: 10 * time.Second}}
	interrupted, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-interrupted.Done()
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("a: b"), "a: b"},
		{fmt.Errorf("txn: %w", shard.ErrConflict), "txn: transaction conflict; retry the transaction"},
		{&client.UnreachableError{Cause: context.DeadlineExceeded, Answers: []string{"a:1: connection refused"}},
			"timed out after 10s (--timeout): cannot connect to a:1: connection refused"},
		{fmt.Errorf("get: %w", context.DeadlineExceeded), "get: timed out after 10s (--timeout)"},
		{fmt.Errorf("scan: %w", context.Canceled), "scan: interrupted"},
		{fmt.Errorf("scan: %w", context.Cause(interrupted)), "scan: interrupted"},
		{&client.GaveUpError{Cause: context.DeadlineExceeded, Last: &client.GaveUpError{Cause: context.DeadlineExceeded, Attempts: 21, Last: &shard.NotLeaderError{Shard: 1}}},
			"timed out after 10s (--timeout): the meta shard has no known leader: a majority of its replicas must be up (21 attempts); see `kiloraft doctor`"},
		{errors.New(`127.0.0.1:1: connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`), "127.0.0.1:1: connection refused"},
		{errors.New(`x: last connection error: connection error: desc = "error reading server preface: EOF"`), "x: error reading server preface: EOF"},
	} {
		if got := cc.ErrorText(c.err); got != c.want {
			t.Errorf("%v\n is shown as %q, want %q", c.err, got, c.want)
		}
	}
}
