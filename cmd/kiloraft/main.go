package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/commands"
	"github.com/kiloraft/kiloraft/server"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal lets the command end in order. The second one kills the process.
	context.AfterFunc(ctx, stop)
	cc := cli.New(thisBuild(), os.Stdin, os.Stdout, os.Stderr, os.LookupEnv)
	if dir, set := os.LookupEnv("TMPDIR"); set { // package os reads this path itself
		_ = os.Setenv("TMPDIR", cc.Path(dir)) // fails only for a NUL, which no variable has
	}
	os.Exit(cc.Run(ctx, commands.All(cc, server.Run), arguments(os.Args)))
}

// arguments returns the command line without the program's name. Under the name etcd, also with a suffix like that of
// etcd-v3.7.5, the program is `kiloraft etcd`.
func arguments(args []string) []string {
	if name := filepath.Base(args[0]); name == "etcd" || strings.HasPrefix(name, "etcd-") {
		return append([]string{"etcd"}, args[1:]...)
	}
	return args[1:]
}
