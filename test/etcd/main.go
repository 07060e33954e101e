package main

import (
	"cmp"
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
	target   target
	kiloraft string // absolute path of the binary under test
	bin      string // absolute path of the folder for binaries and logs
	suites   []suite
	short    bool
	only     string // a pattern of tests
	cache    cache  // of the programs that were installed
	control  bool   // the programs get etcd instead of Kiloraft
}

// target is a target of make that runs this command.
type target struct {
	name   string
	noun   string // for one of its suites
	suites []suite
	remark string // the heading of the last column
}

var (
	etcdSuites  = target{name: "etcd-suites", noun: "suite", suites: suites, remark: "faults"}
	etcdApps    = target{name: "etcd-apps", noun: "program", suites: apps, remark: "version"}
	backupDrill = target{name: "backup-drill", noun: "drill", suites: drills, remark: "version"}
	releaseTest = target{name: "release-test", noun: "check", suites: releaseChecks, remark: "version"}
	machineTest = target{name: "machine-test", noun: "stage", suites: machineStages}
)

func main() {
	c, err := readConfig()
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", c.target.name, err)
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
	c := &config{target: etcdSuites, kiloraft: os.Getenv("KILORAFT"), bin: os.Getenv("SUITES_BIN")}
	names := flag.String("suites", "", "run these `SUITES` instead of all")
	cacheDir := flag.String("apps", "", "test real programs, and install them into `DIR`")
	flag.BoolVar(&c.control, "etcd", false, "with -apps: run the programs against etcd, as a control")
	drill := flag.Bool("drill", false, "with -apps: run the drills of backup and restore")
	release := flag.Bool("release", false, "with -apps: install and run the files of bin/release")
	machine := flag.Bool("machine", false, "with -apps: run the files of bin/release in a virtual machine")
	flag.BoolVar(&c.short, "short", false, "skip long tests")
	flag.StringVar(&c.only, "run", "", "run only the Go tests that match `PATTERN`")
	flag.Parse()
	if *cacheDir != "" {
		c.target, c.cache = etcdApps, cache(*cacheDir)
		if *drill {
			c.target = backupDrill
		} else if *release {
			c.target = releaseTest
		} else if *machine {
			c.target = machineTest
		}
	} else if *drill || *release || *machine {
		return c, errors.New("-drill, -release and -machine are flags of `make backup-drill`, `release-test` and `machine-test`")
	}
	if c.control && c.target.name != etcdApps.name {
		return c, errors.New("-etcd is a flag of `make etcd-apps`")
	}
	if c.kiloraft == "" || c.bin == "" {
		return c, fmt.Errorf("KILORAFT or SUITES_BIN is not set; run `make %s`", c.target.name)
	}
	var err error
	if c.suites, err = c.target.choose(*names); err != nil {
		return c, err
	}
	return c, os.MkdirAll(c.bin, 0o755)
}

// choose returns the suites of a list of names, or all if that is empty.
func (t target) choose(names string) (chosen []suite, err error) {
	var all []string
	for _, s := range t.suites {
		all = append(all, s.name)
	}
	for name := range strings.FieldsSeq(strings.ReplaceAll(names, ",", " ")) {
		i := slices.Index(all, name)
		if i < 0 {
			return nil, fmt.Errorf("there is no %s %q; choose from %s", t.noun, name, strings.Join(all, ","))
		}
		chosen = append(chosen, t.suites[i])
	}
	if chosen == nil {
		return t.suites, nil
	}
	return chosen, nil
}

// runAll runs one suite after the other, and reports whether all passed.
func (c *config) runAll(ctx context.Context) bool {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "%s\tpassed\tfailed\tskipped\ttime\tresult\t%s\n", c.target.noun, c.target.remark)
	ok := true
	for _, s := range c.suites {
		if ctx.Err() != nil {
			ok = false
			break
		}
		fmt.Printf("%s: %s; the log is %s\n", c.target.name, s.name, c.logPath(s))
		began := time.Now()
		r, err := c.run(ctx, s)
		if err != nil {
			ok = false
			fmt.Printf("%s: %s FAILED: %v\n%s", c.target.name, s.name, err, r.excerpt)
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%v\t%s\t%s\n", s.name, r.passed, r.failed, r.skipped, time.Since(began).Round(time.Second), verdict(err == nil), cmp.Or(r.faults, r.version))
	}
	fmt.Println()
	_ = table.Flush()
	fmt.Printf("%s: %ss=%d %s\n", c.target.name, c.target.noun, len(c.suites), verdict(ok))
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
