package process

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func startCommand(cc *cli.Context, runServer func(context.Context, server.Config) error, afterCollections func(context.Context, func(heapUse))) *cobra.Command {
	c := server.Config{Version: cc.Build.String(), Listen: cli.DefaultEndpoint, HTTP: "127.0.0.1:7401"}
	memory := cli.BytesFlag(storage.DefaultMemoryBytes)
	locality := ""
	var level string
	cmd := &cobra.Command{
		Use:   "start --store DIR (--certs-dir DIR | --insecure)",
		Short: "Run a node",
		Long: "Run a node until SIGINT or SIGTERM. It hands its leaders over before it ends; a second signal ends it at once.\n\n" +
			"With an existing store it continues as the same node of the same cluster. With an empty store it joins the cluster that --join leads to, and waits as long as there is none. Without --init-alone or --initial-shards a start never creates a " +
			"second cluster, so a supervisor may repeat it after a disk was lost.\n\n" +
			"A cluster is created by `kiloraft init`, once, against a node that was started without --join. Or give all nodes the same " +
			"--join list of at least three addresses, their own included: they create a cluster when all of them are up and empty.\n\n" +
			"With --certs-dir the ports of --listen and --http speak mutual TLS. The folder contains node.crt and node.key, which `kiloraft cert` creates; " +
			"changed files are read again without a restart. With --insecure they speak plaintext, and every port is on a loopback address.\n\n" +
			"etcd's clients can use the port of --listen. --listen-client-urls opens a port for them alone, with etcd's flags: for passwords, " +
			"certificates of another authority, TLS 1.2 or plaintext.",
		Example: `  kiloraft start --insecure --store ./n1
  kiloraft start --certs-dir ./certs --store ./n2 --listen 0.0.0.0:7400 --advertise n2.example.org:7400 --join n1.example.org:7400`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.MemoryBytes, c.CertsDir = int64(memory), cc.Global.CertsDir
			if err := completeStartConfig(cc, &c); err != nil {
				return err
			}
			if err := checkInitialShards(cc, cmd, &c); err != nil {
				return err
			}
			if c.InitAlone {
				if err := foundAlone(&c); err != nil {
					return err
				}
			}
			var err error
			if c.Locality, err = parseLocality(locality, cc.Logger(level)); err != nil {
				return cli.Usagef("--locality: %v", err)
			}
			c.HTTPOptional = !cmd.Flags().Changed("http") // another node on this machine may have the default
			log, flush := cc.ServiceLogger(level)
			defer flush()
			c.Logger = log
			if supervisor := findSystemd(cc, c.Logger); supervisor.socket != "" {
				c.StartProgress = supervisor.startProgress
			}
			planMemory(cmd.Context(), cc, &c, cmd.Flags().Changed("memory"), afterCollections)
			err = runServer(cmd.Context(), c)
			if cmd.Context().Err() != nil && (err == nil || err == context.Canceled) {
				return nil // a signal has stopped the node
			}
			return cli.FlagError(err)
		},
	}
	cli.IgnoreGlobalFlags(cmd, "endpoints", "client", "user", "output", "timeout")
	f := cmd.Flags()
	f.StringVar(&c.Store, "store", "", "`DIR` of the node's data; created if it does not exist")
	f.Var(&memory, "memory", "use up to `BYTES` for memtables and caches, e.g. 256MiB; "+
		"under full load the process takes about twice as much, and more with large answers or many shards; "+
		"in a container the default is less than a quarter of its limit")
	f.Var(cli.WordFlag(&c.Listen), "listen", "serve clients and other nodes on `ADDRESS`")
	f.Var(cli.WordFlag(&c.Advertise), "advertise", "`ADDRESS` at which others reach this node (default: that of --listen)")
	f.Var(cli.WordFlag(&c.HTTP), "http", "serve /livez, /readyz, /metrics and /debug/pprof/ on `ADDRESS`; empty disables it")
	f.StringSliceVar(&c.Join, "join", nil, "`ADDRESSES` of nodes of the cluster: host:port,host:port,...; this node's own may be among them")
	f.BoolVar(&c.InitAlone, "init-alone", false, "with an empty store, create a cluster of one node, "+
		"unless one that has a node at this address calls within 3 s; remove it when you add nodes")
	f.BoolVar(&c.Standby, "standby", false, "if this node creates a cluster, create a standby; give it to all nodes; "+
		"it has no effect on a cluster that exists")
	f.StringVar(&locality, "locality", "", "where the node is, as `K=V,K=V`, with tiers, broadest first: region=eu,zone=a; the replicas of a shard are spread over them")
	f.BoolVar(&c.Insecure, "insecure", false, "serve plaintext, on loopback addresses only")
	cli.AddLogLevelFlag(cmd, &level)
	cc.AddLogFormatFlag(cmd)
	cc.AddConfigFlag(cmd)
	f.Var(cc.PathFlag(&c.AuditLog), "audit-log", "append to `FILE` who changed users, roles, settings or the cluster, and who was refused")
	cli.GroupFlags(cmd, "Store", "config", "store", "memory")
	cli.GroupFlags(cmd, "Addresses", "listen", "advertise", "http")
	cli.GroupFlags(cmd, "Cluster", "join", "init-alone", "standby", "locality")
	cli.GroupFlags(cmd, "Security and logs", "insecure", "log-level", "log-format", "audit-log")
	addEtcdPortFlags(cc, cmd, &c.EtcdPort)
	addTracingFlags(cmd, &c.Tracing)
	addInitialShardsFlag(cmd, &c)
	return cmd
}

// completeStartConfig finds the store and spells all addresses as host:port. It refuses flags that cannot work, before
// anything is written.
func completeStartConfig(cc *cli.Context, c *server.Config) (err error) {
	if c.Store, err = cc.StorePath(c.Store); err != nil {
		return err
	}
	switch {
	case c.Store == "":
		return cli.Usagef("--store is missing: the folder of the node's data")
	case !c.Insecure && c.CertsDir == "":
		return cli.Usagef("give --certs-dir, the folder of the node's certificates (`kiloraft cert` creates them), or --insecure to serve plaintext on loopback addresses")
	case c.Insecure && c.CertsDir != "":
		return cli.Usagef("give --certs-dir or --insecure, not both")
	case c.MemoryBytes < minMemory:
		return cli.Usagef("--memory: it is %s and must be at least %s", words.Size(uint64(max(c.MemoryBytes, 0))), words.Size(minMemory))
	}
	if err := c.Tracing.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	for _, own := range []struct {
		flag, anyHost string
		address       *string
	}{{"--listen", "0.0.0.0", &c.Listen}, {"--advertise", "", &c.Advertise}, {"--http", "0.0.0.0", &c.HTTP}} {
		if *own.address == "" && own.address != &c.Listen {
			continue
		}
		if *own.address, err = cc.OwnAddress(own.flag, *own.address, own.anyHost); err != nil {
			return err
		}
		if err := checkInsecure(c, own.flag, *own.address); err != nil {
			return err
		}
	}
	if c.Join, err = cc.NodeAddresses("--join", c.Join); err != nil {
		return err
	}
	return checkInsecure(c, "--join", c.Join...)
}

// foundAlone lets an empty store found a cluster. It refuses further nodes with the first one's flags, like those of
// `kubectl scale`: after a lost disk, the first would found a second cluster if they could not reach it.
func foundAlone(c *server.Config) error {
	own := cmp.Or(c.Advertise, c.Listen)
	if slices.ContainsFunc(c.Join, func(address string) bool { return address != own }) {
		return cli.Usagef("--init-alone is for a cluster of one node, and --join names another; " +
			"remove it from all nodes, the first one too (with Helm: helm upgrade --set replicas=3)")
	}
	c.Join = nil
	return nil
}

// checkInsecure refuses addresses of other machines under --insecure.
func checkInsecure(c *server.Config, flag string, addresses ...string) error {
	for _, address := range addresses {
		if c.Insecure && !connection.IsLoopback(address) {
			return cli.Usagef("%s: %s is not a loopback address; --insecure is for loopback addresses only", flag, address)
		}
	}
	return nil
}

// parseLocality reads --locality. A single tier without a value is no locality: a manifest fills in "zone=$(ZONE)" also
// on machines that have no zone.
func parseLocality(text string, log *slog.Logger) (shard.Locality, error) {
	text = strings.Trim(input.Clean(text), ", ")
	if key, value, found := strings.Cut(text, "="); found && key != "" && value == "" {
		log.Warn("--locality has no value, so placement does not know where this node is", "locality", text)
		return "", nil
	}
	return shard.ParseLocality(text)
}
