package benchmark

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/input/address"
)

// etcdTLS names the files of a client in the manner of etcdctl.
type etcdTLS struct{ ca, cert, key string }

func benchKubernetesCommand(cc *cli.Context) *cobra.Command {
	c := kubernetes.DefaultConfig()
	var files etcdTLS
	podSize, standingSize, compaction := cli.BytesFlag(c.PodBytes), cli.BytesFlag(0), string(c.Compaction)
	cmd := &cobra.Command{
		Use:   "kubernetes",
		Short: "Measure Kiloraft or etcd under the requests of Kubernetes",
		Long: `Measure Kiloraft or etcd under the requests of Kubernetes, through etcd's API.

Each node updates a lease of 570 B every 10 s, and starts a pod every 200 s: four writes of the pod, and four events that share leases. Every write is a transaction on mod_revision, and its latency counts from the time it was due. Each apiserver watches every type with prev_kv, makes consistent lists, counts, reads pages and compacts. Requests and watches go on at another endpoint if theirs fails.

The exit code is 1 if an event is lost, repeated, reordered or wrong, or if a request fails in all its attempts.

All keys begin with --prefix, which must have no other keys. They are removed in the end, unless --keep is given. Compacting removes the history of all keys, so a store with other keys is compacted only with --compact always.

An etcd on another machine needs --etcd-cacert, or for plaintext --endpoints that begin with http://.`,
		Example: `  kiloraft bench kubernetes --nodes 5000
  kiloraft bench kubernetes --find-limit -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.PodBytes, c.StandingBytes = int(podSize), int(standingSize)
			c.Compaction, c.Timeout = kubernetes.Compaction(compaction), cc.Global.Timeout
			if c.FindLimit && !cmd.Flags().Changed("duration") {
				c.Duration = kubernetes.StepDuration
			}
			t, err := etcdTarget(cc, files)
			if err != nil {
				return err
			}
			user, err := cc.Login()
			if err != nil {
				return err
			}
			c.Endpoints, c.Credentials, c.DialOptions = t.Endpoints, t.Creds, user.DialOptions()
			if err := c.Check(); err != nil {
				return cli.Usagef("%v", err)
			}
			return benchKubernetes(cmd.Context(), cc, c)
		},
	}
	f := cmd.Flags()
	f.IntVar(&c.Nodes, "nodes", c.Nodes, "make the load of `N` nodes of Kubernetes")
	f.IntVar(&c.APIServers, "apiservers", c.APIServers, "run `N` apiservers")
	f.DurationVar(&c.Duration, "duration", c.Duration, "measure for `DURATION`; with --find-limit each step, by default for "+kubernetes.StepDuration.String())
	f.DurationVar(&c.Warmup, "warmup", c.Warmup, "run for `DURATION` before measuring")
	f.DurationVar(&c.Interval, "lease-interval", c.Interval, "update each lease once in `DURATION`; the other rates follow")
	f.BoolVar(&c.FindLimit, "find-limit", false, "search, from --nodes on, for the most nodes at which nothing fails and the p99 of writes and of watch lag stay below --threshold")
	f.DurationVar(&c.Threshold, "threshold", c.Threshold, "the `DURATION` for --find-limit")
	cli.GroupFlags(cmd, "Load", "nodes", "apiservers", "duration", "warmup", "lease-interval", "find-limit", "threshold")
	f.StringVar(&c.Prefix, "prefix", c.Prefix, "`PREFIX` of all keys; it ends with a slash")
	f.Var(&podSize, "pod-size", "write pods of `BYTES`")
	f.IntVar(&c.PodsPerNode, "pods-per-node", 0, "load `N` standing pods for each node first, unless an earlier run has kept them")
	f.Var(&standingSize, "standing-size", "`BYTES` of a standing pod; 0: --pod-size")
	f.BoolVar(&c.Keep, "keep", false, "leave the keys in the store, for a later run")
	f.Var(&cli.ChoiceFlag{Value: &compaction, Choices: []string{string(kubernetes.CompactAuto), string(kubernetes.CompactAlways), string(kubernetes.CompactNever)}},
		"compact", "`WHEN` to compact: always, never, or auto: while the store has no other keys")
	f.DurationVar(&c.CompactInterval, "compact-interval", c.CompactInterval, "compact once in `DURATION`, up to the revision of the last time")
	cli.GroupFlags(cmd, "Data", "prefix", "pod-size", "pods-per-node", "standing-size", "keep", "compact", "compact-interval")
	f.IntVar(&c.StalledAPIServers, "stalled-apiservers", 0, "add `N` apiservers that read their watches only after the load")
	f.IntVar(&c.CountsAtOnce, "counts-at-once", 0, "add `N` clients that count all keys of the prefix without a pause")
	f.IntVar(&c.ListsAtOnce, "lists-at-once", 0, "add `N` clients that list all keys of the prefix without pages or a pause")
	cli.GroupFlags(cmd, "Bad clients", "stalled-apiservers", "counts-at-once", "lists-at-once")
	f.Var(cc.PathFlag(&files.ca), "etcd-cacert", "`FILE` with the CA of the store's certificates, instead of --certs-dir")
	f.Var(cc.PathFlag(&files.cert), "etcd-cert", "`FILE` with a client certificate")
	f.Var(cc.PathFlag(&files.key), "etcd-key", "`FILE` with the key of --etcd-cert")
	cli.GroupFlags(cmd, "TLS of etcd", "etcd-cacert", "etcd-cert", "etcd-key")
	return cmd
}

// etcdTarget returns the target that the global flags name. Unlike Kiloraft, etcd may serve other machines in plaintext. Its
// endpoints must say so with http://.
func etcdTarget(cc *cli.Context, files etcdTLS) (connection.Target, error) {
	addresses, err := address.ParseList(cc.Global.Endpoints...)
	if err != nil {
		return connection.Target{}, cli.Usagef("--endpoints: %v", err)
	}
	t, allHTTP := connection.Target{Creds: insecure.NewCredentials()}, true
	for _, p := range addresses {
		t.Endpoints, allHTTP = append(t.Endpoints, p.String()), allHTTP && p.Scheme == "http"
	}
	switch hasFiles := files != (etcdTLS{}); {
	case !hasFiles && allHTTP && cc.Global.CertsDir == "":
		return t, nil
	case !hasFiles:
		return cc.Target()
	case (files.cert == "") != (files.key == ""):
		return connection.Target{}, cli.Usagef("--etcd-cert and --etcd-key need each other")
	case cc.Global.CertsDir != "":
		return connection.Target{}, cli.Usagef("--certs-dir excludes --etcd-cacert, --etcd-cert and --etcd-key")
	}
	config, err := certs.ForeignClientConfig(files.ca, files.cert, files.key)
	if err != nil {
		return connection.Target{}, fmt.Errorf("the certificates for etcd: %w", err)
	}
	t.Creds = credentials.NewTLS(config)
	return t, nil
}

// benchKubernetes runs the benchmark and prints its report.
func benchKubernetes(ctx context.Context, cc *cli.Context, c kubernetes.Config) error {
	cc.RelaxGC(cc.MemoryLimit() / 2) // the servers that are measured may share this machine
	fmt.Fprintln(cc.Stderr, c.Intro())
	line := output.NewProgressLine(cc.Stderr)
	c.Progress = kubernetesProgress(line)
	report, err := kubernetes.Run(ctx, c)
	line.End()
	if report == nil {
		return err
	}
	report.Environment.Kiloraft = cc.Build.String()
	printErr := cc.PrintFolded(report, report.Text(), output.MessageIndent)
	if err := errors.Join(report.Err(), err, printErr); err != nil {
		return err
	}
	return ctx.Err()
}

// kubernetesProgress returns a function that shows progress on a line. Each step of a search keeps a line.
func kubernetesProgress(line *output.ProgressLine) func(kubernetes.Progress) {
	began := time.Now()
	return func(p kubernetes.Progress) {
		switch elapsed := time.Since(began); {
		case p.Phase == kubernetes.StepEnded:
			line.Write(p.String())
			line.End()
		case line.Due(elapsed): // the text has percentiles, which take time
			line.Show(elapsed, p.String())
		}
	}
}
