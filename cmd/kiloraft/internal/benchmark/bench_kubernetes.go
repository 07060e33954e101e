package benchmark

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/bench/kubernetes"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/network/certs"
)

// etcdTLS names the files of a client in the manner of etcdctl.
type etcdTLS struct{ ca, cert, key string }

func benchKubernetesCommand(cc *cli.Context) *cobra.Command {
	c := kubernetes.DefaultConfig()
	var files etcdTLS
	podSize, standingSize, compaction := cli.BytesFlag(c.PodBytes), cli.BytesFlag(0), string(c.Compaction)
	version := string(c.Version)
	since134 := []string{"quiet-resources", "check-interval", "restart-after", "compact-wait", "event-ttl"}
	cmd := &cobra.Command{
		Use:   "kubernetes",
		Short: "Benchmark Kiloraft or etcd with a simulated Kubernetes workload",
		Long: "Benchmark Kiloraft or etcd with a simulated Kubernetes workload, using the etcd API.\n\n" +
			"Each simulated node updates a 570-byte lease every 10 seconds and starts a pod every 200 seconds. " +
			"Starting a pod writes the pod four times and creates four events, which share leases. Every write is " +
			"a transaction that compares mod_revision, and its latency is measured from its scheduled time. Each " +
			"simulated API server watches every resource type with prev_kv, and issues consistent lists, counts, " +
			"paginated reads and compactions. If an endpoint fails, its requests and watches fail over to another " +
			"endpoint.\n\n" +
			"As in Kubernetes 1.34, each API server also watches many quiet resources, and periodically lists all " +
			"objects to check its cache. One API server restarts, nodes report their status every 5 minutes, events " +
			"expire and are the only resource that is counted, and objects are preloaded in random order. " +
			"--kubernetes-version 1.33 omits all of this, and 1.37 lists with RangeStream instead of pages.\n\n" +
			"The exit code is 1 if an event is lost, duplicated, reordered or incorrect, if a request still " +
			"fails after all retries, or if the revision of a check is compacted.\n\n" +
			"All keys are written under --prefix, which must not contain other keys. They are deleted after the " +
			"run unless you pass --keep. Because compaction discards the history of all keys, a store that " +
			"contains other keys is compacted only if you pass --compact always.\n\n" +
			"To connect to etcd on another machine, pass --etcd-cacert for TLS, or use http:// URLs in --endpoints " +
			"for plaintext.",
		Example: `  kiloraft bench kubernetes --nodes 5000
  kiloraft bench kubernetes --find-limit -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.PodBytes, c.StandingBytes = int(podSize), int(standingSize)
			c.Compaction, c.Timeout = kubernetes.Compaction(compaction), cc.Global.Timeout
			c.Version = kubernetes.Version(version)
			for _, name := range since134 {
				if c.Version == kubernetes.Version133 && cmd.Flags().Changed(name) {
					return cli.Usagef("--%s conflicts with --kubernetes-version %s", name, version)
				}
			}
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
			if err := cc.CheckContext(cmd.Context()); err != nil {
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
	f.IntVar(&c.Nodes, "nodes", c.Nodes, "simulate `N` Kubernetes nodes")
	f.IntVar(&c.APIServers, "apiservers", c.APIServers, "simulate `N` API servers")
	f.DurationVar(&c.Duration, "duration", c.Duration,
		"measure for `DURATION`; with --find-limit, this applies to each step and defaults to "+kubernetes.StepDuration.String())
	f.DurationVar(&c.Warmup, "warmup", c.Warmup, "warm up for `DURATION` before measuring")
	f.DurationVar(&c.Interval, "lease-interval", c.Interval,
		"update each node lease every `DURATION`; the other rates scale accordingly")
	f.BoolVar(&c.FindLimit, "find-limit", false,
		"starting at --nodes, find the largest node count at which nothing fails and both p99 write latency and "+
			"p99 watch lag stay below --threshold")
	f.DurationVar(&c.Threshold, "threshold", c.Threshold,
		"with --find-limit, require p99 write latency and watch lag below `DURATION`")
	f.Var(&cli.ChoiceFlag{Value: &version, Choices: kubernetes.Versions()}, "kubernetes-version",
		"send the requests of this `VERSION` of Kubernetes: 1.33, 1.34 or 1.37")
	cli.GroupFlags(cmd, "Load", "nodes", "apiservers", "duration", "warmup", "lease-interval", "find-limit",
		"threshold", "kubernetes-version")
	f.IntVar(&c.QuietResources, "quiet-resources", c.QuietResources,
		"have each API server watch `N` more resources that never change, each with its own connections")
	f.DurationVar(&c.CheckInterval, "check-interval", c.CheckInterval,
		"have each API server list all objects at a past revision every `DURATION` (0 for never)")
	f.DurationVar(&c.RestartAfter, "restart-after", c.RestartAfter,
		"restart one API server `DURATION` after the warmup (0 for never)")
	f.DurationVar(&c.CompactWait, "compact-wait", c.CompactWait,
		"give the lists of a check or restart `DURATION` before their revision may be compacted")
	f.DurationVar(&c.EventTTL, "event-ttl", 0,
		"expire events after `DURATION` (0 to use the longer of --compact-interval and --timeout)")
	cli.GroupFlags(cmd, "Kubernetes 1.34 and later", since134...)
	f.StringVar(&c.Prefix, "prefix", c.Prefix, "`PREFIX` for all benchmark keys; must end with a slash")
	f.Var(&podSize, "pod-size", "size of each pod and Node object in `BYTES`")
	f.IntVar(&c.PodsPerNode, "pods-per-node", 0,
		"preload `N` long-running pods per node, unless they were kept from an earlier run")
	f.Var(&standingSize, "standing-size",
		"size in `BYTES` of each pod preloaded by --pods-per-node (0 to use --pod-size)")
	f.BoolVar(&c.Keep, "keep", false, "keep the keys in the store for a later run")
	f.Var(&cli.ChoiceFlag{Value: &compaction, Choices: []string{string(kubernetes.CompactAuto), string(kubernetes.CompactAlways), string(kubernetes.CompactNever)}},
		"compact", "`WHEN` to compact: always, never or auto (only while the store contains no keys outside --prefix)")
	f.DurationVar(&c.CompactInterval, "compact-interval", c.CompactInterval,
		"compact every `DURATION`, up to the revision that was current one interval earlier")
	cli.GroupFlags(cmd, "Data", "prefix", "pod-size", "pods-per-node", "standing-size", "keep", "compact", "compact-interval")
	f.IntVar(&c.StalledAPIServers, "stalled-apiservers", 0,
		"add `N` API servers that do not read from their watches until the load stops")
	f.IntVar(&c.CountsAtOnce, "counts-at-once", 0, "add `N` clients that continuously count all keys under --prefix")
	f.IntVar(&c.ListsAtOnce, "lists-at-once", 0,
		"add `N` clients that continuously list all keys under --prefix without pagination")
	cli.GroupFlags(cmd, "Misbehaving clients", "stalled-apiservers", "counts-at-once", "lists-at-once")
	f.Var(cc.PathFlag(&files.ca), "etcd-cacert",
		"verify server certificates using this CA `FILE` instead of --certs-dir")
	f.Var(cc.PathFlag(&files.cert), "etcd-cert", "TLS client certificate `FILE`")
	f.Var(cc.PathFlag(&files.key), "etcd-key", "private key `FILE` for --etcd-cert")
	cli.GroupFlags(cmd, "TLS for etcd", "etcd-cacert", "etcd-cert", "etcd-key")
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
		return connection.Target{}, cli.Usagef("--etcd-cert and --etcd-key must be set together")
	case cc.Global.CertsDir != "":
		return connection.Target{}, cli.Usagef("--certs-dir conflicts with --etcd-cacert, --etcd-cert and --etcd-key")
	}
	config, err := certs.ForeignClientConfig(files.ca, files.cert, files.key)
	if err != nil {
		return connection.Target{}, fmt.Errorf("cannot load the certificates for etcd: %w", err)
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
