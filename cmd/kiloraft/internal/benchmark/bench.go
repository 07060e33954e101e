package benchmark

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
)

// benchPrefix ends the prefix of every run. No other program has keys there, whatever --prefix puts before it.
const benchPrefix = "kiloraft-bench/"

// The times of a step of --find-rate, unless flags set them.
const stepWarmup, stepDuration = time.Second, 5 * time.Second

// benchRun is a benchmark, and what happens before and after it.
type benchRun struct {
	bench.Config
	shards int  // 0: leave the shards as they are
	keep   bool // leave the keys and the boundaries in the cluster

	// Flags that complete turns into fields of Config.
	prefix   string
	findRate bool
	p99      time.Duration

	dryRun *bool
}

// loadHelp is about the flags of addFlags.
const loadHelp = "By default, each client starts its next operation as soon as the previous one completes. With " +
	"--rate, operations are scheduled at fixed times, and latency is measured from the scheduled time. --find-rate " +
	"searches for the highest rate at which no operation fails and the p99 latency is at most --p99. The exit code " +
	"is 1 if any error occurs, if no operation is answered, or if no rate meets the goal.\n\n" +
	"All benchmark keys start with --prefix followed by " + benchPrefix + ". To run the benchmark on several " +
	"machines at once, give each its own --prefix. "

// Command returns `bench`.
func Command(cc *cli.Context) *cobra.Command {
	var c benchRun
	var reads float64
	distribution := string(bench.Uniform)
	names := output.ConvertAll(bench.Workloads, func(w bench.Workload) string { return string(w) })
	valueSize := cli.BytesFlag(256)
	cmd := &cobra.Command{
		Use:   "bench WORKLOAD",
		Short: "Measure throughput and latency",
		Long: "Measure the throughput and latency of one of the following workloads.\n\n" +
			"  put       puts only\n" +
			"  get       gets only\n" +
			"  mixed     50% puts and 50% gets, or the mix that --reads sets\n" +
			"  reads     5% puts and 95% gets\n" +
			"  scan      scans of 100 keys each\n" +
			"  transfer  atomic batches of two puts, in different shards if --shards is greater than 1\n" +
			"  txn       transactions that read 4 keys and write 2 of them\n" +
			"  watch     puts, measuring how quickly their events reach the watchers\n\n" +
			loadHelp + "Unless you pass --keep or --load, a run removes the shard boundaries that it has made " +
			"and, if it writes keys, deletes all benchmark keys with its prefix, including those from other runs.",
		Example: `  kiloraft bench put --duration 10s
  kiloraft bench mixed --reads 90 --load --shards 12 --find-rate --p99 20ms`,
		Args:      cli.ArgumentNames(1, "WORKLOAD"),
		ValidArgs: names,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Workload = bench.Workload(input.Clean(args[0]))
			if !slices.Contains(bench.Workloads, c.Workload) {
				return cli.Usagef("unknown workload %q; choose one of %s", args[0],
					strings.Join(names, ", ")+", ycsb, kubernetes")
			}
			c.ValueBytes, c.Distribution = int(valueSize), bench.Distribution(distribution)
			c.keep = c.keep || c.Load // a loaded data set is for more than one run
			if cmd.Flags().Changed("reads") {
				c.Mix = bench.ReadPercent(reads)
			}
			if err := c.complete(cc, cmd); err != nil {
				return err
			}
			return measure(cmd.Context(), cc, &c)
		},
	}
	c.addFlags(cmd, 1_000_000)
	f := cmd.Flags()
	f.Float64Var(&reads, "reads", 0, "in the mixed workload, make `PERCENT` of the operations gets and the rest puts")
	f.Var(&valueSize, "value-size", "size of each value in `BYTES`")
	f.Var(&cli.ChoiceFlag{Value: &distribution, Choices: []string{string(bench.Uniform), string(bench.Zipfian), string(bench.Sequential)}}, "distribution",
		"`NAME` of the key distribution: uniform, zipfian or sequential")
	f.BoolVar(&c.Load, "load", false,
		"preload all keys and keep them after the run; a missing key then counts as an error")
	f.DurationVar(&c.TTL, "ttl", 0,
		"in the put workload, write new keys that expire after `DURATION` and report the expiry delay")
	f.IntVar(&c.Watchers, "watchers", 1, "open `N` watches, each covering all benchmark keys")
	f.BoolVar(&c.WatchKeys, "watch-keys", false, "make each watch cover a single key instead of all benchmark keys")
	cli.GroupFlags(cmd, "Load", "clients", "duration", "warmup", "rate", "find-rate", "p99", "reads")
	cli.GroupFlags(cmd, "Data", "keys", "value-size", "distribution", "ttl", "load", "keep", "prefix", "shards", "seed")
	cli.GroupFlags(cmd, "Watch", "watchers", "watch-keys")
	cmd.AddCommand(benchYCSBCommand(cc), benchKubernetesCommand(cc))
	return cmd
}

// addFlags adds the flags that `bench` and `bench ycsb` share.
func (c *benchRun) addFlags(cmd *cobra.Command, keys uint64) {
	f := cmd.Flags()
	f.IntVar(&c.Clients, "clients", 256, "run `N` concurrent clients")
	f.DurationVar(&c.Duration, "duration", 30*time.Second,
		"measure for `DURATION`; with --find-rate, this applies to each step and defaults to "+stepDuration.String())
	f.DurationVar(&c.Warmup, "warmup", 2*time.Second,
		"warm up for `DURATION` before measuring; with --find-rate, before each step, by default for "+
			stepWarmup.String())
	f.Float64Var(&c.Rate, "rate", 0, "start `N` operations per second across all clients (0 for no limit)")
	f.BoolVar(&c.findRate, "find-rate", false, "search for the highest rate that meets the goal of --p99")
	f.DurationVar(&c.p99, "p99", 20*time.Millisecond, "with --find-rate, require a p99 latency of at most `DURATION`")
	f.Uint64Var(&c.Keys, "keys", keys, "use `N` distinct keys")
	f.BoolVar(&c.keep, "keep", false, "keep the keys and the boundaries of --shards in the cluster for a later run")
	f.StringVar(&c.prefix, "prefix", "", "put the keys under `PREFIX` followed by "+benchPrefix)
	f.IntVar(&c.shards, "shards", 0, "split the keys into `N` shards before the run (0 to leave shards unchanged)")
	f.Uint64Var(&c.Seed, "seed", 1, "use random seed `N`; runs with the same seed choose the same keys")
	c.dryRun = cli.AddDryRunFlag(cmd)
}

// complete applies the flags of addFlags to Config, and checks the whole run.
func (c *benchRun) complete(cc *cli.Context, cmd *cobra.Command) error {
	c.Prefix, c.Timeout = benchPrefix, cc.Global.Timeout
	if c.prefix != "" {
		typed, err := cli.ParseKey(c.prefix)
		if err != nil {
			return cli.Usagef("--prefix: %v", err)
		}
		c.Prefix = strings.TrimSuffix(string(typed), benchPrefix) + benchPrefix
	}
	switch changed := cmd.Flags().Changed; {
	case c.findRate && c.p99 <= 0:
		return cli.Usagef("--p99 is %v; it must be above 0", c.p99)
	case c.findRate:
		c.GoalP99 = c.p99
		if !changed("duration") {
			c.Duration = stepDuration
		}
		if !changed("warmup") {
			c.Warmup = stepWarmup
		}
	case changed("p99"):
		return cli.Usagef("--p99 is the goal of a search; pass --find-rate, too")
	}
	switch err := c.Check(); {
	case err != nil:
		return cli.Usagef("%v", err)
	case c.shards < 0 || c.shards > maxBenchShards:
		return cli.Usagef("--shards: must be between 0 and %d, got %d", maxBenchShards, c.shards)
	case uint64(c.shards) > c.MaxSplitParts():
		return cli.Usagef("--shards: %s in order cannot fill %s; raise --keys, or lower --shards",
			words.Plural(c.Keys, "key"), words.Plural(c.shards, "shard"))
	}
	return nil
}
