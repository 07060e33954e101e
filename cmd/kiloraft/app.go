package main

import (
	"context"
	"io"
	"os"
	"runtime/debug"
	"time"

	"golang.org/x/term"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/cgroup"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// app is one run of the program. It holds everything that the program takes from its process
// and from other packages, so that tests can replace it.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	lookupEnv      func(string) (string, bool)
	isTerminal     func(any) bool // of stdin, stdout or stderr

	// openClient returns a client that gives up when the cluster does not answer for timeout.
	openClient func(ctx context.Context, t target, timeout time.Duration) (kvClient, error)
	runServer  func(ctx context.Context, c server.Config) error

	memoryLimit      func() int64 // of the container, in bytes; 0: none
	setGoLimit       func(bytes int64) int64
	afterCollections func(context.Context, func(heapUse))

	global       globalFlags
	flagsFromEnv []string // names of the flags that environment variables have set
}

// globalFlags are the flags of all commands.
type globalFlags struct {
	endpoints []string
	certsDir  string
	client    string
	output    string
	timeout   time.Duration // for one answer of the cluster
	// waitLimit bounds how long a command waits for the cluster to change; 0: as long as that
	// takes.
	waitLimit time.Duration
}

func newApp(stdin io.Reader, stdout, stderr io.Writer, lookupEnv func(string) (string, bool)) *app {
	return &app{stdin: stdin, stdout: stdout, stderr: stderr, lookupEnv: lookupEnv, isTerminal: isTerminal, openClient: openClient, runServer: server.Run,
		memoryLimit: func() int64 { return cgroup.MemoryBytes(os.ReadFile) }, setGoLimit: debug.SetMemoryLimit, afterCollections: afterCollections}
}

// kvClient is the part of the client library that commands use.
type kvClient interface {
	bench.Client
	leaseClient
	Delete(ctx context.Context, key []byte, opts ...client.CallOption) (shard.Revision, error)
	CompareAndSwap(ctx context.Context, key []byte, condition client.Condition, value []byte, opts ...client.CallOption) (client.SwapResult, error)
	Batch(ctx context.Context, b client.BatchRequest, opts ...client.CallOption) (client.BatchResult, error)
	Watch(ctx context.Context, o client.WatchOptions) (*client.Watcher, error)
	Close() error

	// These take their options as plain arguments, so that a fake can see them.
	getAt(ctx context.Context, key []byte, r shard.Revision, anyReplica bool) (client.KeyValue, error)
	deleteRange(ctx context.Context, start, end []byte, progress func(client.DeleteRangeResult)) (client.DeleteRangeResult, error)
}

// libraryClient implements kvClient with the client library.
type libraryClient struct{ *client.Client }

func openLibrary(ctx context.Context, t target, timeout time.Duration) (*client.Client, error) {
	return client.Open(ctx, client.Options{Endpoints: t.endpoints, Dialer: router.NewGRPCDialer(t.creds), DialTimeout: timeout, Timeout: timeout})
}

func openClient(ctx context.Context, t target, timeout time.Duration) (kvClient, error) {
	c, err := openLibrary(ctx, t, timeout)
	if err != nil {
		return nil, err
	}
	return libraryClient{c}, nil
}

func (c libraryClient) getAt(ctx context.Context, key []byte, r shard.Revision, anyReplica bool) (client.KeyValue, error) {
	if anyReplica {
		return c.GetAt(ctx, key, r, client.AnyReplica())
	}
	return c.GetAt(ctx, key, r)
}

func (c libraryClient) deleteRange(ctx context.Context, start, end []byte, progress func(client.DeleteRangeResult)) (client.DeleteRangeResult, error) {
	return c.DeleteRange(ctx, start, end, client.WithProgress(progress))
}

// isTerminal reports whether w is a terminal.
func isTerminal(w any) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// canRedraw reports whether w is a terminal that can move its cursor.
func (a *app) canRedraw(w any) bool {
	return a.isTerminal(w) && a.variable("TERM") != "dumb"
}

// usesColor reports whether text for w may have colours.
func (a *app) usesColor(w io.Writer) bool {
	_, off := a.lookupEnv("NO_COLOR")
	return !off && a.canRedraw(w)
}
