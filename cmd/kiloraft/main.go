package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal lets the command end in order. The second one kills the process.
	context.AfterFunc(ctx, stop)
	a := newApp(os.Stdin, os.Stdout, os.Stderr, os.LookupEnv)
	if dir, set := os.LookupEnv("TMPDIR"); set { // package os reads this path itself
		_ = os.Setenv("TMPDIR", a.path(dir)) // fails only for a NUL, which no variable has
	}
	os.Exit(a.run(ctx, os.Args[1:]))
}
