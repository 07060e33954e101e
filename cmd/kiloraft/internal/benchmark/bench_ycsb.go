package benchmark

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/bench/ycsb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

func benchYCSBCommand(cc *cli.Context) *cobra.Command {
	var c benchRun
	var skipLoad bool
	var overrides []string
	cmd := &cobra.Command{
		Use:   "ycsb (NAME | FILE)",
		Short: "Run a workload of the Yahoo! Cloud Serving Benchmark",
		Long: "Load records and run one of YCSB's workloads on them, by its name or from a property file.\n\n" +
			"  a  50% reads and 50% updates\n" +
			"  b  95% reads and 5% updates\n" +
			"  c  reads only\n" +
			"  d  95% reads, mostly of the latest records, and 5% inserts\n" +
			"  e  95% scans of up to 100 records and 5% inserts\n" +
			"  f  50% reads and 50% read-modify-writes\n\n" +
			"A record is one key whose value has all fields, so an update writes the whole record. Flags take " +
			"precedence over properties: --keys over recordcount, --clients over threadcount, --rate over target, and " +
			"--duration over operationcount and maxexecutiontime. The command names each property that it does not " +
			"honor.\n\n" +
			loadHelp + "Unless you pass --keep or --skip-load, a run deletes all benchmark keys with its prefix, and " +
			"removes the shard boundaries that it has made.",
		Example: `  kiloraft bench ycsb a --keys 1000000 --shards 12
  kiloraft bench ycsb workloads/mine -p fieldlength=400 --dry-run`,
		Args: cli.ArgumentNames(1, "NAME or FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, properties, err := readWorkload(cc, args[0])
			if err != nil {
				return err
			}
			for _, text := range overrides {
				property, value, found := strings.Cut(text, "=")
				if !found {
					return cli.Usagef("--property: %q must have the form NAME=VALUE", text)
				}
				properties[input.Clean(property)] = input.Clean(value)
			}
			if err := c.applyProperties(cmd, name, properties); err != nil {
				return cli.Usagef("%s: %v", name, err)
			}
			c.Load, c.keep = !skipLoad, c.keep || skipLoad
			if err := c.complete(cc, cmd); err != nil {
				return err
			}
			return measure(cmd.Context(), cc, &c)
		},
	}
	c.addFlags(cmd, 100_000)
	cmd.Flags().StringArrayVarP(&overrides, "property", "p", nil, "set a property, as `NAME=VALUE`; can be repeated")
	cmd.Flags().BoolVar(&skipLoad, "skip-load", false, "use the records that an earlier run has kept, and keep them")
	cli.GroupFlags(cmd, "Load", "clients", "duration", "warmup", "rate", "find-rate", "p99", "property")
	cli.GroupFlags(cmd, "Data", "keys", "skip-load", "keep", "prefix", "shards", "seed")
	return cmd
}

// readWorkload returns the workload that an argument names. A letter is never a file, and workloada is one if it
// exists.
func readWorkload(cc *cli.Context, arg string) (name string, p ycsb.Properties, err error) {
	name = input.Clean(arg)
	named, isNamed := ycsb.Named(name)
	if isNamed && len(name) == 1 {
		return strings.ToLower(name), named, nil
	}
	file, err := os.Open(cc.Path(arg))
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && isNamed:
		return name, named, nil
	case missing:
		return "", nil, cli.Usagef("%q is neither a workload from a to f nor a file", arg)
	case err != nil:
		return "", nil, err
	}
	defer file.Close()
	content, err := input.ReadAll(file)
	if err == nil {
		p, err = ycsb.Parse(content)
	}
	if err != nil {
		return "", nil, cli.Usagef("%s: %v", name, err)
	}
	return name, p, nil
}

// applyProperties applies the properties for which the command line has no flag.
func (c *benchRun) applyProperties(cmd *cobra.Command, name string, properties ycsb.Properties) error {
	flags, changed := c.Config, cmd.Flags().Changed
	if err := properties.Apply(name, &c.Config); err != nil {
		return err
	}
	if changed("keys") {
		c.Keys = flags.Keys
	}
	if changed("clients") {
		c.Clients = flags.Clients
	}
	if changed("rate") || c.findRate {
		c.Rate = flags.Rate
	}
	if changed("duration") || c.findRate {
		c.Duration, c.Warmup, c.Ops = flags.Duration, flags.Warmup, 0
	}
	if changed("warmup") {
		c.Warmup = flags.Warmup
	}
	return nil
}
