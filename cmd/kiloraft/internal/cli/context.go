package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/env/cgroup"
)

// Context is one run of the program: what every command takes from its process. Tests replace the functions.
type Context struct {
	output.Streams
	Build  Build
	Global globalFlags

	// OpenClient returns a client that gives up when the cluster does not answer for the timeout of t.
	OpenClient  func(ctx context.Context, t connection.Target) (*client.Client, error)
	MemoryLimit func() int64 // of the container, in bytes; 0: none
	SetGoLimit  func(bytes int64) int64
	Environ     func() []string // all variables, for a command that reports unknown ones

	user         user
	interrupt    <-chan struct{} // closed by Ctrl-C
	flagsFromEnv []string        // names of the flags that environment variables have set

	usedPlaintext bool        // the command has asked for a target without --certs-dir
	endpointsFlag string      // the flag of the last target; "": none
	responded     atomic.Bool // a node of a target has responded to a call

	expected *connection.ExpectedCluster // by --context; nil: none

	configFile    string
	flagsFromFile []configEntry
}

// globalFlags are the flags of all commands, but for --output.
type globalFlags struct {
	Endpoints []string
	// EndpointsSaved says that Endpoints come from --context.
	EndpointsSaved bool
	CertsDir       string
	client         string
	context        string
	Timeout        time.Duration // for one answer of the cluster
	// waitLimit bounds how long a command waits for the cluster to change; 0: as long as that
	// takes.
	waitLimit time.Duration
}

// New returns the context of a run with these streams and variables.
func New(b Build, stdin io.Reader, stdout, stderr io.Writer, lookupEnv func(string) (string, bool)) *Context {
	return &Context{Streams: output.Streams{Stdin: stdin, Stdout: stdout, Stderr: stderr, LookupEnv: lookupEnv, IsTerminal: output.IsTerminal}, Build: b,
		OpenClient: connection.OpenClient, MemoryLimit: func() int64 { return cgroup.MemoryBytes(os.ReadFile) }, SetGoLimit: debug.SetMemoryLimit,
		Environ: os.Environ}
}

// RelaxGC makes the garbage collector of this process run less often: GOGC is 400, and memoryLimit, unless it is 0, is the
// memory limit in bytes. GOGC and GOMEMLIMIT in the environment take precedence.
func (cc *Context) RelaxGC(memoryLimit int64) {
	if cc.Variable("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	if cc.Variable("GOMEMLIMIT") == "" && memoryLimit > 0 {
		cc.SetGoLimit(memoryLimit)
	}
}

// Build identifies a binary.
type Build struct {
	Version string // like 0.2.0
	Commit  string // like a1b2c3d; "": unknown
}

// String returns the version and the commit: 0.2.0 (a1b2c3d).
func (b Build) String() string {
	if b.Commit == "" {
		return b.Version
	}
	return b.Version + " (" + b.Commit + ")"
}

// Line returns what `kiloraft version` prints.
func (b Build) Line() string {
	return fmt.Sprintf("kiloraft %s %s %s/%s", b, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
