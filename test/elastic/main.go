package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

// config holds the flags.
type config struct {
	binary string // path of kiloraft
	parts  []string
	json   bool
	scale  scale
	wide   wideConfig
}

// scale is the size and the length of the measurements.
type scale struct {
	Peak     time.Duration `json:"peak"`  // measuring the peak
	Quiet    time.Duration `json:"quiet"` // churn: load without events
	Busy     time.Duration `json:"busy"`  // churn: load with splits and moves; leases: keep-alives; death: idle
	Splits   int           `json:"splits"`
	Moves    int           `json:"moves"`
	Spread   time.Duration `json:"spread"` // at most
	Join     time.Duration `json:"join"`   // at most
	Keys     uint64        `json:"keys"`   // churn, spread and leases
	Bytes    uint64        `json:"bytes"`  // join and large: of values
	Shards   int           `json:"shards"` // death and wide; 0: those of the part
	Settings settings      `json:"settings"`
	// ScaleOut is for the part "scale".
	ScaleOut scaleOutConfig `json:"scale_out"`
	// Strict: being too slow is a failure. A failed operation always is.
	Strict bool `json:"judged"`
}

// settings are settings of the cluster to change first, each NAME=VALUE.
type settings []string

var (
	fullScale = scale{Peak: 10 * time.Second, Quiet: 20 * time.Second, Busy: time.Minute, Splits: 20, Moves: 10,
		Spread: 5 * time.Minute, Join: 4 * time.Minute, Keys: 100_000, Bytes: 2 << 30, ScaleOut: scaleOutConfig{Window: 12 * time.Second}, Strict: true}
	// quickScale tests that everything works. Its figures mean nothing.
	quickScale = scale{Peak: 2 * time.Second, Quiet: 5 * time.Second, Busy: 10 * time.Second, Splits: 4, Moves: 2,
		Spread: 40 * time.Second, Join: time.Minute, Keys: 10_000, Bytes: 64 << 20, ScaleOut: scaleOutConfig{Window: time.Second}}
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx)
	stop()
	os.Exit(code)
}

func run(ctx context.Context) int {
	if text := os.Getenv(taskVariable); text != "" {
		if err := measurePart(ctx, text); err != nil {
			fmt.Fprintln(os.Stderr, "elastic:", err)
			return 1
		}
		return 0
	}
	cfg, err := readFlags(os.Args[1:])
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		fmt.Fprintln(os.Stderr, "elastic:", err)
		return 2
	}
	return runParts(ctx, cfg)
}

func readFlags(args []string) (config, error) {
	var c config
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	f := flag.NewFlagSet("elastic", flag.ContinueOnError)
	f.StringVar(&c.binary, "kiloraft", "bin/kiloraft", "the `BINARY` under test")
	usual := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == largePart })
	part := f.String("part", strings.Join(usual, ","), "run these `PARTS`: name,name,...")
	output := f.String("o", "table", "`FORMAT` of the report: table or json")
	tiny := f.Bool("quick", false, "only test that everything works: little data, short times, and no limits on latency")
	duration := f.Duration("duration", 0, "churn: time with splits and moves; leases: time with keep-alives; "+
		"death: idle time; 0 is 1m")
	shards := f.Int("shards", 0, "death, wide: `N` shards; 0 is 10,000 for death and 1,000 for wide")
	width := f.Int("width", 24, "wide: `N` nodes")
	f.BoolVar(&c.wide.lastRelease, "last-release", false, "wide: roll each zone back before its upgrade; needs git")
	steps := f.String("steps", strings.Join(wideStepNames(), ","), "wide: after grow, measure these `STEPS`: name,name,...")
	size := f.Float64("size", 0, "join, large: size of all values in `GIB`; 0 is 2")
	nodes := f.String("nodes", "3,6,9", "scale: `SIZES` of the clusters, ascending: n,n,...")
	loads := f.String("loads", strings.Join(loadNames(), ","), "scale: measure these `LOADS`: name,name,...")
	clients := f.Int("clients", clientsPerNode, "scale: `N` writes at a time for each node")
	window := f.Duration("window", 0, "scale: time for which each load is measured on each cluster; 0 is 12s")
	var set settings
	f.Func("set", "change a setting of the cluster first, `NAME=VALUE`; may be repeated", func(text string) error {
		if !strings.Contains(text, "=") {
			return errors.New("it is NAME=VALUE")
		}
		set = append(set, text)
		return nil
	})
	if err := f.Parse(args); err != nil {
		return c, err
	}
	c.scale = fullScale
	if *tiny {
		c.scale = quickScale
	}
	if *duration != 0 {
		c.scale.Busy = *duration
	}
	if *size != 0 {
		c.scale.Bytes = uint64(max(*size, 0) * (1 << 30))
	}
	c.scale.Shards = *shards
	c.parts, c.json, c.scale.Settings = strings.Split(*part, ","), *output == "json", set
	for _, name := range c.parts {
		if !slices.Contains(names, name) {
			return c, fmt.Errorf("-part: %q is not one of %s", name, strings.Join(names, ", "))
		}
	}
	if err := c.scale.ScaleOut.setFlags(*nodes, *loads, *clients, *window); err != nil {
		return c, err
	}
	if err := c.wide.setFlags(*width, *steps); err != nil {
		return c, err
	}
	switch {
	case f.NArg() > 0:
		return c, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case *output != "table" && *output != "json":
		return c, fmt.Errorf("-o: it is %q and must be table or json", *output)
	case c.scale.Busy <= loadTail || c.scale.Busy > time.Hour:
		return c, fmt.Errorf("-duration: it is %v and must be more than %v and at most 1h", *duration, loadTail)
	case *shards != 0 && *shards < 3:
		return c, fmt.Errorf("-shards: it is %d and must be at least 3", *shards)
	case c.scale.Bytes < 1<<20 || c.scale.Bytes > 1<<40:
		return c, fmt.Errorf("-size: it is %g and must be between 0.001 and 1024", *size)
	}
	if _, err := os.Stat(c.binary); err != nil {
		return c, fmt.Errorf("-kiloraft: %w", err)
	}
	return c, nil
}

// runParts runs the parts one after the other, each with a cluster of its own, and prints their
// reports. It returns the exit code.
func runParts(ctx context.Context, cfg config) int {
	code := 0
	reports := make([]*report, 0, len(cfg.parts))
	for _, p := range parts {
		if !slices.Contains(cfg.parts, p.name) {
			continue
		}
		var r *report
		if p.run != nil {
			r = p.run(ctx, p, cfg)
		} else {
			r = p.runInDemo(ctx, cfg)
		}
		if reports = append(reports, r); !r.OK {
			code = 1
		}
		if !cfg.json {
			r.print(os.Stdout)
		}
		if ctx.Err() != nil {
			break
		}
	}
	if cfg.json {
		e := json.NewEncoder(os.Stdout)
		e.SetIndent("", "  ")
		if err := e.Encode(reports); err != nil {
			fmt.Fprintln(os.Stderr, "elastic:", err)
			return 1
		}
	}
	return code
}

// measurePart runs within the demo. It measures one part and writes the report to standard output,
// where runInDemo reads it.
func measurePart(ctx context.Context, text string) error {
	debug.SetGCPercent(400) // as `kiloraft bench` does
	var t task
	if err := json.Unmarshal([]byte(text), &t); err != nil {
		return fmt.Errorf("%s: %w", taskVariable, err)
	}
	p := parts[slices.IndexFunc(parts, func(p part) bool { return p.name == t.Part })]
	ctx, cancel := context.WithTimeout(ctx, partTimeout+t.Scale.Busy)
	defer cancel()
	s, err := openCluster(ctx, t)
	if err != nil {
		return err
	}
	defer s.close()
	r := &report{Part: p.name, Environment: bench.CurrentEnvironment("")}
	if err := p.measure(ctx, s, r); err != nil {
		return err
	}
	if ctx.Err() != nil { // the report would be incomplete
		return context.Cause(ctx)
	}
	r.OK = len(r.Failures) == 0
	return json.NewEncoder(os.Stdout).Encode(r)
}
