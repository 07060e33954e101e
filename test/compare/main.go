package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/compare/load"
)

func main() {
	if len(os.Args) == 2 && os.Args[1] == loadCommand {
		os.Exit(load.Main(openKiloraft))
	}
	debug.SetGCPercent(400) // for the load of Kubernetes, as `kiloraft bench` does
	if len(os.Args) == 2 && os.Args[1] == floodCommand {
		os.Exit(floodMain())
	}
	// The operating system kills a load when the thread that started it ends.
	runtime.LockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}

func openKiloraft(ctx context.Context, t *load.Task) (load.Client, error) {
	return client.Open(ctx, client.Options{Endpoints: t.Endpoints})
}

func run(ctx context.Context, args []string) int {
	c, err := readFlags(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		fmt.Fprintln(os.Stderr, "compare:", err)
		return 2
	}
	r, err := c.makeReport(ctx)
	if r != nil && len(r.tables()) > 0 {
		err = errors.Join(err, r.write(os.Stdout, c.json), r.drawCharts(c.charts)) // after an interrupt, what there is
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		return 1
	}
	if r.errors() > 0 {
		return 1
	}
	return 0
}

// makeReport may return both an error and what was measured before it.
func (c *config) makeReport(ctx context.Context) (*report, error) {
	if len(c.sustained.reports) > 0 {
		return readSustained(c.sustained.reports)
	}
	r, err := newReport(c)
	if err == nil {
		err = c.checkMachine()
	}
	if err == nil {
		logf("this takes about %v", c.expectedTime().Round(time.Minute))
		err = c.measure(ctx, r)
	}
	return r, err
}

// logf writes a line of progress to standard error.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "compare: "+format+"\n", args...) }
