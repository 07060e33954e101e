package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

// config is the parsed command line.
type config struct {
	binary   string
	duration time.Duration
	seed     uint64
	nodes    int
	shards   int // see busyShards
	keepDir  bool
	kinds    []string    // of faults; none: all
	old      *oldRelease // from which the cluster is upgraded; nil: no upgrade
	// noNamespaces is why the run has no namespaces; "": it has.
	noNamespaces string
}

const (
	nodesMin = 3
	nodesMax = 9
)

func main() {
	cfg, err := options()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(2)
	}
	if code, ran := runInNamespaces(&cfg); ran {
		os.Exit(code)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ok := run(ctx, cfg)
	stop()
	if !ok {
		os.Exit(1)
	}
}

func options() (config, error) {
	var c config
	self, err := os.Executable()
	if err != nil {
		return c, err
	}
	flag.StringVar(&c.binary, "kiloraft", filepath.Join(filepath.Dir(self), "kiloraft"), "the `BINARY` under test")
	flag.DurationVar(&c.duration, "duration", time.Minute, "inject faults for this long")
	flag.Uint64Var(&c.seed, "seed", 0, "`SEED` of all random choices; 0: a random one")
	flag.IntVar(&c.nodes, "nodes", 5, "run `N` nodes")
	flag.IntVar(&c.shards, "shards", 0, "keep `N` further shards busy, so that the nodes are crowded")
	flag.BoolVar(&c.keepDir, "keep", false, "keep the folder with stores and logs even if the run passes")
	flag.Func("faults", "inject only these `KINDS` of faults, kind,kind,...", func(text string) error {
		c.kinds = strings.Split(text, ",")
		for _, kind := range c.kinds {
			if !slices.Contains(kinds(), kind) {
				return fmt.Errorf("%q is not one of %s", kind, words.List(kinds()))
			}
		}
		return nil
	})
	withUpgrade := flag.Bool("upgrade", false, "begin with the last release, built from the git history, and upgrade from it")
	noNamespaces := flag.Bool("no-namespaces", false, "use no namespaces and mounts, only proxies")
	flag.Parse()
	if *noNamespaces {
		c.noNamespaces = "--no-namespaces"
	}
	switch {
	case flag.NArg() > 0:
		return c, fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case c.duration <= 0:
		return c, fmt.Errorf("--duration: it is %v and must be more than 0", c.duration)
	case c.shards != 0 && (c.shards <= crowdedGroups || c.shards > busyShardsMax):
		return c, fmt.Errorf("--shards: it is %d and must be 0, or between %d and %d", c.shards, crowdedGroups+1, busyShardsMax)
	case c.nodes < nodesMin || c.nodes > nodesMax:
		return c, fmt.Errorf("--nodes: it is %d and must be between %d and %d", c.nodes, nodesMin, nodesMax)
	}
	if c.binary, err = filepath.Abs(c.binary); err != nil {
		return c, err
	}
	if _, err := os.Stat(c.binary); err != nil {
		return c, fmt.Errorf("--kiloraft: %w", err)
	}
	for c.seed == 0 {
		c.seed = rand.Uint64() % 1_000_000
	}
	if *withUpgrade {
		c.old, err = buildOldRelease()
	}
	return c, err
}
