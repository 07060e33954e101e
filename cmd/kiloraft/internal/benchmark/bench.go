package benchmark

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// benchPrefix begins the keys of all benchmarks. It is long, because all keys with it are removed.
const benchPrefix = "kiloraft-bench/"

// benchRun is a benchmark, and what happens before and after it.
type benchRun struct {
	bench.Config
	shards int  // 0: leave the shards as they are
	keep   bool // leave the keys in the cluster
}

// removes reports whether the run removes its keys. A loaded data set is for more than one run.
func (c *benchRun) removes() bool { return c.Writes() && !c.keep && !c.Load }

// Command returns `bench`.
func Command(cc *cli.Context) *cobra.Command {
	c := benchRun{Config: bench.Config{Prefix: benchPrefix}}
	distribution := string(bench.Uniform)
	names := output.ConvertAll(bench.Workloads, func(w bench.Workload) string { return string(w) })
	valueSize := cli.BytesFlag(256)
	cmd := &cobra.Command{
		Use:   "bench WORKLOAD",
		Short: "Measure throughput and latency",
		Long: "Measure the throughput and latency of one of the following workloads.\n\n" +
			"  put       puts only\n" +
			"  get       gets only\n" +
			"  mixed     50% puts and 50% gets\n" +
			"  reads     5% puts and 95% gets\n" +
			"  scan      scans of 100 keys each\n" +
			"  transfer  atomic batches of two puts, in different shards if --shards is greater than 1\n" +
			"  txn       transactions that read 4 keys and write 2 of them\n" +
			"  watch     puts, measuring how quickly their events reach the watchers\n\n" +
			"By default, each client starts its next operation as soon as the previous one completes. With --rate, " +
			"operations are scheduled at fixed times, and latency is measured from the scheduled time. The exit " +
			"code is 1 if any error occurs.\n\n" +
			"All benchmark keys use the prefix " +
			benchPrefix + ". Unless you pass --keep or --load, a run that writes keys " +
			"deletes everything under this prefix when it finishes, including keys from other runs.",
		Example: `  kiloraft bench put --duration 10s
  kiloraft bench get --load --keys 100000 --rate 5000 -o json`,
		Args:      cli.ArgumentNames(1, "WORKLOAD"),
		ValidArgs: names,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.ValueBytes = int(valueSize)
			c.Workload = bench.Workload(input.Clean(args[0]))
			if !slices.Contains(bench.Workloads, c.Workload) {
				return cli.Usagef("unknown workload %q; choose one of %s", args[0], strings.Join(names, ", ")+", kubernetes")
			}
			c.Distribution, c.Timeout = bench.Distribution(distribution), cc.Global.Timeout
			if err := c.Check(); err != nil {
				return cli.Usagef("%v", err)
			}
			if c.shards < 0 || c.shards > maxBenchShards {
				return cli.Usagef("--shards: must be between 0 and %d, got %d", maxBenchShards, c.shards)
			}
			return measure(cmd.Context(), cc, &c)
		},
	}
	f := cmd.Flags()
	f.IntVar(&c.Clients, "clients", 256, "run `N` concurrent clients")
	f.DurationVar(&c.Duration, "duration", 30*time.Second, "measure for `DURATION`")
	f.DurationVar(&c.Warmup, "warmup", 2*time.Second, "warm up for `DURATION` before measuring")
	f.Float64Var(&c.Rate, "rate", 0, "start `N` operations per second across all clients (0 for no limit)")
	f.Uint64Var(&c.Keys, "keys", 1_000_000, "use `N` distinct keys")
	f.Var(&valueSize, "value-size", "size of each value in `BYTES`")
	f.Var(&cli.ChoiceFlag{Value: &distribution, Choices: []string{string(bench.Uniform), string(bench.Zipfian), string(bench.Sequential)}}, "distribution",
		"`NAME` of the key distribution: uniform, zipfian or sequential")
	f.BoolVar(&c.Load, "load", false,
		"preload all keys and keep them after the run; a missing key then counts as an error")
	f.DurationVar(&c.TTL, "ttl", 0,
		"in the put workload, write new keys that expire after `DURATION` and report the expiry delay")
	f.BoolVar(&c.keep, "keep", false, "keep the keys in the cluster for a later run")
	f.IntVar(&c.shards, "shards", 0,
		"split the keys into `N` shards before the run; the shards remain afterward (0 to leave shards unchanged)")
	f.Uint64Var(&c.Seed, "seed", 1, "use random seed `N`; runs with the same seed choose the same keys")
	f.IntVar(&c.Watchers, "watchers", 1, "open `N` watches, each covering all benchmark keys")
	f.BoolVar(&c.WatchKeys, "watch-keys", false, "make each watch cover a single key instead of all benchmark keys")
	cli.GroupFlags(cmd, "Load", "clients", "duration", "warmup", "rate")
	cli.GroupFlags(cmd, "Data", "keys", "value-size", "distribution", "ttl", "load", "keep", "shards", "seed")
	cli.GroupFlags(cmd, "Watch", "watchers", "watch-keys")
	cmd.AddCommand(benchKubernetesCommand(cc))
	return cmd
}

// measure runs a workload, prints the report, and removes the keys. It fails if any operation has
// failed.
func measure(ctx context.Context, cc *cli.Context, c *benchRun) error {
	cc.RelaxGC(cc.MemoryLimit() / 2) // the servers that are measured may share this machine
	t, err := cc.Target()
	if err != nil {
		return err
	}
	cluster, err := connection.Dial(t)
	if err != nil {
		return err
	}
	defer cluster.Close()
	openCtx, cancel := cc.WithTimeout(ctx)
	defer cancel()
	store, err := cc.OpenClient(openCtx, t)
	if err != nil {
		return err
	}
	defer store.Close()
	cluster.Follow(store)
	c.Status = cluster.Status

	fmt.Fprintln(cc.Stderr, c.intro())
	if err := splitBenchKeys(ctx, cc, cluster, c); err != nil {
		return err
	}
	err = runBench(ctx, cc, store, c.Config)
	if !c.removes() {
		return err
	}
	removeErr := removeBenchKeys(ctx, cc, store, &c.Config)
	if err != nil && removeErr != nil {
		cc.PrintMessage("%s", cc.ErrorText(removeErr)) // err ends the command
		return err
	}
	return cmp.Or(err, removeErr)
}

// intro says what will run, and what becomes of the keys.
func (c *benchRun) intro() string {
	text := c.Intro() + "\nkeys are under " + benchPrefix
	switch {
	case c.removes():
		text += " (deleted afterward)"
	case c.Writes():
		text += " (kept afterward); to delete them, run `kiloraft kv del-range --prefix " + benchPrefix + "`"
	}
	return text
}

// runBench runs a workload and prints the report. It fails if any operation has failed.
func runBench(ctx context.Context, cc *cli.Context, store *client.Client, c bench.Config) error {
	line := output.NewProgressLine(cc.Stderr)
	c.Progress, c.ProgressInterval = benchProgress(line), line.Interval()
	report, err := bench.Run(ctx, store, c)
	line.End()
	if err != nil {
		return err
	}
	report.Environment.Kiloraft = cc.Build.String()
	var text strings.Builder
	_ = report.WriteText(&text) // a builder takes all
	if err := cc.PrintFolded(report, text.String(), output.MessageIndent); err != nil {
		return err
	}
	switch {
	case report.Errors > 0:
		return fmt.Errorf("%s of %s operations failed; the first error: %s", words.Count(report.Errors), words.Count(report.Errors+report.Ops), report.FirstErrors[0])
	case report.Interrupted:
		return ctx.Err()
	}
	return nil
}

// benchProgress returns a function that shows progress on a line. The load has a line of its
// own. The warmup is shown on a terminal only.
func benchProgress(line *output.ProgressLine) func(bench.Progress) {
	phase := ""
	return func(p bench.Progress) {
		if p.Phase != phase {
			if phase == "load" {
				line.End()
			}
			phase = p.Phase
		}
		if phase != "warmup" || line.OnTerminal {
			line.Write(p.String())
		}
	}
}

const (
	maxBenchShards = 100_000
	// splitRequestKeysMax is the server's bound on the keys of a request to split.
	splitRequestKeysMax = 1000
)

// splitRequests divides ascending keys into requests. The first is an even sample of all keys. Each later one then
// splits several shards at once, instead of one shard many times in a row.
func splitRequests(keys [][]byte) [][][]byte {
	if len(keys) == 0 {
		return nil
	}
	stride := (len(keys) + splitRequestKeysMax - 1) / splitRequestKeysMax
	var sample, rest [][]byte
	for i, key := range keys {
		if i%stride == 0 {
			sample = append(sample, key)
		} else {
			rest = append(rest, key)
		}
	}
	return slices.AppendSeq([][][]byte{sample}, slices.Chunk(rest, splitRequestKeysMax))
}

// splitBenchKeys divides the keys of a run into shards, and gives the leaders of those time to
// spread over the nodes: a benchmark would measure one node otherwise.
func splitBenchKeys(ctx context.Context, cc *cli.Context, cluster *connection.Conn, c *benchRun) error {
	if c.shards < 2 {
		return nil
	}
	listCtx, cancel := cc.WithTimeout(ctx)
	defer cancel()
	existing, err := cluster.ListShards(listCtx, &kiloraftpb.ListShardsRequest{})
	if err != nil {
		return err
	}
	// An earlier benchmark may have left its shards.
	starts := make(map[string]bool)
	for _, s := range existing.GetShards() {
		starts[string(s.GetDescriptor_().GetStart())] = true
	}
	keys := slices.DeleteFunc(c.SplitKeys(c.shards), func(key []byte) bool { return starts[string(shard.UserKey(key))] })
	for _, some := range splitRequests(keys) {
		splitCtx, cancel := cc.WithTimeout(ctx)
		request := &kiloraftpb.SplitShardRequest{Keys: some}
		_, err := connection.CallAdmin(splitCtx, cluster, kiloraftpb.AdminClient.SplitShard, request)
		cancel()
		if err != nil {
			return fmt.Errorf("--shards: %w", err)
		}
	}
	balanceCtx, stop := context.WithTimeout(ctx, connection.BalanceTimeout)
	defer stop()
	ready := func(s *kiloraftpb.StatusResponse) bool {
		return connection.ShardsReplicated(s) && connection.LeadersBalanced(s)
	}
	_, _ = cluster.WaitForStatus(balanceCtx, ready, nil) // nothing else depends on it
	return ctx.Err()
}

// removeBenchKeys removes the keys of all benchmarks. If the run was interrupted, it does so all the
// same; another Ctrl-C ends the process.
func removeBenchKeys(ctx context.Context, cc *cli.Context, store *client.Client, c *bench.Config) error {
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
		fmt.Fprintln(cc.Stderr, "deleting the benchmark keys; press Ctrl-C again to leave the rest in place")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// --timeout bounds the wait for an answer, not the removal.
	silent := time.AfterFunc(cc.Global.Timeout, func() { cancel(context.DeadlineExceeded) })
	defer silent.Stop()
	start, end := c.Range()
	line, started, removed := output.NewProgressLine(cc.Stderr), time.Now(), uint64(0)
	// A write that was under way when its client was interrupted may take effect after the first
	// pass has read its key. So the last pass is one that finds nothing.
	for afterLarge := false; ; {
		done, err := store.DeleteRange(ctx, start, end, client.WithProgress(func(done client.DeleteRangeResult) {
			silent.Reset(cc.Global.Timeout)
			line.Show(time.Since(started), output.DeletionText(time.Since(started), removed+done.Deleted))
		}))
		removed += done.Deleted
		// After a large delete the next pass waits for the sweep, which may take longer than an answer may.
		sweeping := afterLarge && context.Cause(ctx) == context.DeadlineExceeded
		afterLarge = done.Deleted > shard.DeleteRangeMax
		if err != nil && !sweeping {
			line.End()
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			return fmt.Errorf("failed to delete the benchmark keys: %w; run `kiloraft kv del-range %s %s`", cli.WithoutOperation(err), start, end)
		}
		if done.Deleted == 0 || sweeping {
			line.End()
			fmt.Fprintf(cc.Stderr, "benchmark keys deleted: %s\n", words.Count(removed))
			return nil
		}
	}
}
