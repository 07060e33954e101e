package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// measure makes the shards, runs a workload, prints the report, and cleans up. It fails if the report has an error.
func measure(ctx context.Context, cc *cli.Context, c *benchRun) error {
	if *c.dryRun {
		return cc.PrintText(c.plan(), "dry run: nothing was changed\n"+c.intro()+"\n")
	}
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
	made := &boundaries{cc: cc, cluster: cluster, prefix: []byte(c.Prefix)}
	c.Status, c.Shards = cluster.Status, made.listShards

	fmt.Fprintln(cc.Stderr, c.intro())
	err = made.split(ctx, c.SplitKeys(c.shards))
	ran := err == nil
	if ran {
		err = runBench(ctx, cc, store, c.Config)
	}
	if c.keep {
		return err
	}
	cleanErr := cleanUp(ctx, cc, store, &c.Config, ran && c.Writes(), made)
	if err != nil && cleanErr != nil {
		cc.PrintMessage("%s", cc.ErrorText(cleanErr)) // err ends the command
	}
	return cmp.Or(err, cleanErr)
}

// cleanUp removes what a run has made. An interrupt does not stop it, but a second Ctrl-C ends the process.
func cleanUp(ctx context.Context, cc *cli.Context, store *client.Client, c *bench.Config, keys bool,
	made *boundaries) error {
	if !keys && len(made.keys) == 0 {
		return nil
	}
	explain := func() { fmt.Fprintln(cc.Stderr, "cleaning up; press Ctrl-C again to leave the rest in place") }
	if ctx.Err() != nil {
		explain()
	} else {
		defer context.AfterFunc(ctx, explain)()
	}
	ctx = context.WithoutCancel(ctx)
	// The release is first, because it is quick, and lets placement finish the work if this process ends.
	err := made.release(ctx)
	if keys {
		err = errors.Join(err, removeBenchKeys(ctx, cc, store, c))
	}
	if err == nil {
		made.merge(ctx)
	}
	return err
}

// intro says what will run, and what becomes of the keys.
func (c *benchRun) intro() string {
	prefix := shard.FormatUserKey([]byte(c.Prefix))
	text := c.Intro() + "\nkeys are under " + prefix
	if c.shards > 1 {
		text += " in " + words.Plural(c.shards, "shard")
	}
	switch {
	case !c.keep && c.Writes():
		text += " (deleted afterward)"
	case c.Writes():
		text += " (kept afterward); to delete them, run `kiloraft kv del-range --prefix " +
			words.ShellQuote(prefix) + "`"
	}
	if c.keep && c.shards > 1 {
		text += "\nto remove the shards afterward, run `kiloraft shard merge --prefix " + words.ShellQuote(prefix) + "`"
	}
	for _, name := range slices.Sorted(maps.Keys(c.Core.Ignored)) {
		text += fmt.Sprintf("\nwarning: the property %q is not honored: %s", name, c.Core.Ignored[name])
	}
	return text
}

// planRecord is a dry run as JSON. The fields that a report has, too, are named as there.
type planRecord struct {
	Workload     bench.Workload     `json:"workload"`
	Mix          map[string]float64 `json:"mix"` // the fraction of each kind of operation
	Clients      int                `json:"clients"`
	Keys         uint64             `json:"keys"`
	ValueBytes   int                `json:"value_size"`
	Distribution bench.Distribution `json:"distribution"`
	Rate         float64            `json:"rate"`
	Seconds      float64            `json:"seconds"`
	Ops          uint64             `json:"ops"` // that end the run earlier; 0: none do
	Prefix       string             `json:"prefix"`
	Shards       int                `json:"shards"`
	Keep         bool               `json:"keep"`
	YCSB         *bench.YCSBRun     `json:"ycsb,omitempty"`
	DryRun       bool               `json:"dry_run"`
}

func (c *benchRun) plan() planRecord {
	return planRecord{Workload: c.Workload, Mix: c.Fractions(), Clients: c.Clients, Keys: c.Keys,
		ValueBytes: c.ValueBytes, Distribution: c.Distribution, Rate: c.Rate, Seconds: c.Duration.Seconds(),
		Ops: c.Ops, Prefix: shard.FormatUserKey([]byte(c.Prefix)), Shards: c.shards,
		Keep: c.keep, YCSB: c.YCSBRun(), DryRun: true}
}

// runBench runs a workload and prints the report.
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
	if err := report.Err(); err != nil || !report.Interrupted {
		return err
	}
	return ctx.Err()
}

// benchProgress returns a function that shows progress on a line. The load and each step of a search keep a line of
// their own. The warmup and the start of a step are shown on a terminal only.
func benchProgress(line *output.ProgressLine) func(bench.Progress) {
	phase := ""
	return func(p bench.Progress) {
		if p.Phase != phase && (phase == "load" || phase == "step ended") {
			line.End()
		}
		if phase = p.Phase; line.OnTerminal || (phase != "warmup" && phase != "step") {
			line.Write(p.String())
		}
	}
}
