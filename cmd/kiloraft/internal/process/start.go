package process

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/server/storekey"
	"github.com/kiloraft/kiloraft/storage"
)

func startCommand(cc *cli.Context, runServer func(context.Context, server.Config) error, afterCollections func(context.Context, func(heapUse))) *cobra.Command {
	c := server.Config{Version: cc.Build.String(), Listen: cli.DefaultEndpoint, HTTP: "127.0.0.1:7401"}
	memory := cli.BytesFlag(storage.DefaultMemoryBytes)
	var localities []string
	var level string
	cmd := &cobra.Command{
		Use:   "start --store DIR (--certs-dir DIR | --insecure)",
		Short: "Start a node",
		Long: "Start a node and run it until SIGINT or SIGTERM. Before exiting, the node transfers leadership of " +
			"its shards to other nodes. A second signal stops it immediately.\n\n" +
			"A node with an existing store rejoins its cluster under the same identity. A node with an empty store " +
			"joins the cluster at the --join addresses, and waits if that cluster does not exist yet. Unless you " +
			"pass --init-alone, starting a node never creates a second cluster, so a " +
			"supervisor can safely restart the node after a disk loss.\n\n" +
			"To bootstrap a cluster, run `kiloraft init` once against a node that was started without --join. " +
			"Alternatively, start all nodes with the same --join list of at least three addresses, including their " +
			"own. The nodes then bootstrap a cluster as soon as all of them are running with empty stores.\n\n" +
			"With --certs-dir, the --listen and --http ports use mutual TLS (mTLS). The directory must contain " +
			"node.crt and node.key, which you can create with `kiloraft cert`. Changed files are reloaded without " +
			"a restart. With --insecure, both ports use plaintext, and the node can listen only on loopback " +
			"addresses.\n\n" +
			"etcd clients can connect to the --listen port. If they need passwords, certificates from another CA, " +
			"TLS 1.2 or plaintext, open a separate client port with --listen-client-urls and configure it with the " +
			"same flags as in etcd. The client port also serves the console, metrics and health checks.",
		Example: `  kiloraft start --insecure --store ./n1
  kiloraft start --certs-dir ./certs --store ./n2 --listen 0.0.0.0:7400 --advertise n2.example.org:7400 --join n1.example.org:7400`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.MemoryBytes, c.CertsDir = int64(memory), cc.Global.CertsDir
			if err := completeStartConfig(cc, &c); err != nil {
				return err
			}
			if c.InitAlone {
				if err := foundAlone(&c); err != nil {
					return err
				}
			}
			var err error
			if c.Locality, err = parseLocality(cc.Logger(level), localities...); err != nil {
				return cli.Usagef("--locality: %v", err)
			}
			keyFile, err := cc.StoreKeyFile(cmd)
			if err != nil {
				return err
			}
			if c.StoreKeys, err = storekey.Read(cmd.Context(), keyFile, c.Store); err != nil {
				return err
			}
			c.HTTPOptional = !cmd.Flags().Changed("http") // another node on this machine may have the default
			log, flush := cc.ServiceLogger(level)
			defer flush()
			c.Logger = log
			warnOfShortTimeout(log, c.Raft.ElectionTimeout)
			if supervisor := findSystemd(cc, c.Logger); supervisor.socket != "" {
				c.StartProgress = supervisor.startProgress
			}
			planMemory(cmd.Context(), cc, &c, cmd.Flags().Changed("memory"), afterCollections)
			relaxTimers()
			err = runServer(cmd.Context(), c)
			if cmd.Context().Err() != nil && (err == nil || err == context.Canceled) {
				return nil // a signal has stopped the node
			}
			return cli.FlagError(err)
		},
	}
	cli.IgnoreGlobalFlags(cmd, "endpoints", "client", "user", "output", "timeout")
	cli.WarnOfContext(cmd, "a node finds its cluster through --store and --join")
	f := cmd.Flags()
	f.StringVar(&c.Store, "store", "", "store the node's data in `DIR`, which is created if it does not exist")
	cc.AddStoreKeyFlag(cmd, "encrypt the store with the first key in `FILE`, which has one key per line (create one "+
		"with: openssl rand -hex 32); if the store is unencrypted or has the key of a later line, it is rewritten "+
		"before the node serves; a first line \"plain\" decrypts it")
	f.Var(&memory, "memory",
		"use up to `BYTES` for memtables and caches, such as 256MiB; under full load, the process uses about twice "+
			"this amount, or more with large responses or many shards; in a container, the default is less than a "+
			"quarter of the memory limit")
	f.Var(cli.WordFlag(&c.Listen), "listen", "`ADDRESS` to listen on for clients and other nodes")
	f.Var(cli.WordFlag(&c.Advertise), "advertise",
		"`ADDRESS` that clients and other nodes use to reach this node (default: same as --listen)")
	f.Var(cli.WordFlag(&c.HTTP), "http",
		"serve /livez, /readyz, /metrics and /debug/pprof/ on `ADDRESS` (empty to disable)")
	f.StringSliceVar(&c.Join, "join", nil,
		"comma-separated `ADDRESSES` (host:port) of nodes in the cluster to join; can include this node's own "+
			"address")
	f.BoolVar(&c.InitAlone, "init-alone", false,
		"if the store is empty, bootstrap a single-node cluster, unless an existing cluster with a node at this "+
			"address makes contact within 3 seconds; remove this flag when you add nodes")
	f.BoolVar(&c.Standby, "standby", false,
		"when bootstrapping, create a standby cluster; set this flag on all nodes; has no effect on an existing "+
			"cluster")
	f.StringArrayVar(&localities, "locality", nil,
		"node location as `K=V,K=V` tiers from broadest to narrowest, such as region=eu,zone=a; each shard's "+
			"replicas are spread across localities")
	c.Raft.ElectionTimeout = time.Second
	f.Var((*electionTimeoutFlag)(&c.Raft.ElectionTimeout), "election-timeout",
		"wait at least `DURATION` (up to 50s) before replacing the leaders of a node that hangs or is partitioned")
	f.BoolVar(&c.Insecure, "insecure", false, "serve without TLS; allowed only on loopback addresses")
	cli.AddLogLevelFlag(cmd, &level)
	cc.AddLogFormatFlag(cmd)
	cc.AddConfigFlag(cmd)
	f.Var(cc.PathFlag(&c.AuditLog), "audit-log",
		"append an audit log to `FILE`, recording who changed users, roles, settings or the cluster, and who was "+
			"denied access")
	cli.GroupFlags(cmd, "Store", "config", "store", cli.StoreKeyFlag, "memory")
	cli.GroupFlags(cmd, "Addresses", "listen", "advertise", "http")
	cli.GroupFlags(cmd, "Cluster", "join", "init-alone", "standby", "locality", "election-timeout")
	cli.GroupFlags(cmd, "Security and logs", "insecure", "log-level", "log-format", "audit-log")
	addEtcdPortFlags(cc, cmd, &c.EtcdPort)
	addTracingFlags(cmd, &c.Tracing)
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
		return cli.Usagef("--store is missing; set it to the node's data directory")
	case !c.Insecure && c.CertsDir == "":
		return cli.Usagef("pass --certs-dir with the node's certificate directory (see `kiloraft cert`), or --insecure to serve plaintext on loopback addresses")
	case c.Insecure && c.CertsDir != "":
		return cli.Usagef("pass --certs-dir or --insecure, not both")
	case c.MemoryBytes < minMemory:
		return cli.Usagef("--memory: must be at least %s, got %s", words.Size(minMemory), words.Size(uint64(max(c.MemoryBytes, 0))))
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
		return cli.Usagef("--init-alone is for a single-node cluster, but --join lists another node; " +
			"remove --init-alone from all nodes, including the first (with Helm: helm upgrade --set replicas=3)")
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
