package clitest

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/router/routertest"
)

// Build is the build that the commands of a test report.
var Build = cli.Build{Version: "1.2.3", Commit: "a1b2c3d"}

// underTest returns the commands of the package whose tests run.
var underTest func(*cli.Context) []*cobra.Command

// Main runs the tests of a package with these commands, and checks that they leave no goroutine.
func Main(m *testing.M, commands func(*cli.Context) []*cobra.Command) {
	underTest = commands
	goleak.VerifyTestMain(m)
}

// Command runs command lines in this process. The zero value has no variables and no input.
type Command struct {
	Env   map[string]string
	Stdin string
	// Terminal makes stdin, stdout and stderr a terminal.
	Terminal bool
	// Store serves the commands about keys. nil: the test fails if a client is opened.
	Store *routertest.Cluster
	// Commands replaces the commands that Main was given.
	Commands func(*cli.Context) []*cobra.Command
}

// Run runs a command line, without the name of the program.
func (c Command) Run(t *testing.T, args ...string) Result {
	t.Helper()
	return c.RunContext(t, context.Background(), args...)
}

// RunContext is Run with a context, whose end is a Ctrl-C.
func (c Command) RunContext(t *testing.T, ctx context.Context, args ...string) Result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cc := cli.New(Build, strings.NewReader(c.Stdin), &stdout, &stderr, func(name string) (string, bool) {
		if name == "GOGC" || name == "GOMEMLIMIT" {
			return "off", true // keep the garbage collector of the test
		}
		v, ok := c.Env[name]
		return v, ok
	})
	cc.IsTerminal = func(any) bool { return c.Terminal }
	cc.MemoryLimit = func() int64 { return 0 }
	cc.Environ = func() (all []string) {
		for name, value := range c.Env {
			all = append(all, name+"="+value)
		}
		return all
	}
	var opened *client.Client
	cc.OpenClient = func(ctx context.Context, to connection.Target) (_ *client.Client, err error) {
		if c.Store == nil {
			t.Error("a client was opened")
			return nil, context.Canceled
		}
		opened, err = c.openClient(ctx, to.Timeout)
		return opened, err
	}
	if c.Commands == nil {
		c.Commands = underTest
	}
	code := cc.Run(ctx, c.Commands(cc), args)
	if opened != nil {
		if _, err := opened.Get(context.Background(), []byte("a")); !errors.Is(err, client.ErrClosed) {
			t.Error("the client was not closed")
		}
	}
	return Result{code, stdout.String(), stderr.String(), args}
}
