package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// config holds the flags, and the environment variables that the suites read, too.
type config struct {
	kiloraft string // absolute path of the binary under test
	bin      string // absolute path of the folder for binaries and logs
	suites   []suite
	short    bool
	only     string // a pattern of tests
}

func main() {
	c, err := readConfig()
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcd-suites:", err)
		os.Exit(2)
	}
	forgetClusters()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ok := c.runAll(ctx)
	stop()
	if !ok {
		os.Exit(1)
	}
}

func readConfig() (*config, error) {
	c := &config{kiloraft: os.Getenv("KILORAFT"), bin: os.Getenv("SUITES_BIN")}
	var all []string
	for _, s := range suites {
		all = append(all, s.name)
	}
	names := flag.String("suites", strings.Join(all, ","), "run these `SUITES`")
	flag.BoolVar(&c.short, "short", false, "skip long tests")
	flag.StringVar(&c.only, "run", "", "run only the Go tests that match `PATTERN`")
	flag.Parse()
	if c.kiloraft == "" || c.bin == "" {
		return nil, errors.New("KILORAFT or SUITES_BIN is not set; run `make etcd-suites`")
	}
	for name := range strings.SplitSeq(strings.ReplaceAll(*names, " ", ","), ",") {
		i := slices.Index(all, name)
		if i < 0 {
			return nil, fmt.Errorf("there is no suite %q; choose from %s", name, strings.Join(all, ","))
		}
		c.suites = append(c.suites, suites[i])
	}
	return c, os.MkdirAll(c.bin, 0o755)
}

// runAll runs one suite after the other, and reports whether all passed.
func (c *config) runAll(ctx context.Context) bool {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "suite\tpassed\tfailed\tskipped\ttime\tresult\tfaults")
	ok := true
	for _, s := range c.suites {
		if ctx.Err() != nil {
			ok = false
			break
		}
		fmt.Printf("etcd-suites: %s; the log is %s\n", s.name, c.logPath(s))
		began := time.Now()
		r, err := c.run(ctx, s)
		if err != nil {
			ok = false
			fmt.Printf("etcd-suites: %s FAILED: %v\n%s", s.name, err, r.excerpt)
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%v\t%s\t%s\n", s.name, r.passed, r.failed, r.skipped, time.Since(began).Round(time.Second), verdict(err == nil), r.faults)
	}
	fmt.Println()
	_ = table.Flush()
	fmt.Printf("etcd-suites: suites=%d %s\n", len(c.suites), verdict(ok))
	return ok
}

func verdict(ok bool) string {
	if ok {
		return "ok"
	}
	return "FAILED"
}

// forgetClusters removes the variables that would lead to somebody's cluster: the suites delete all keys.
func forgetClusters() {
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, "KILORAFT_") || strings.HasPrefix(name, "ETCD") {
			_ = os.Unsetenv(name)
		}
	}
}

// output runs a command and returns its standard output. An error includes its standard error.
func output(ctx context.Context, name string, args ...string) ([]byte, error) {
	cmd := subprocess.Command(ctx, name, args...)
	text, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%v: %w: %s", cmd, err, exit.Stderr)
	}
	return text, err
}
