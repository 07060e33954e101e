package process

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

const maxInitialShards = catalog.NewClusterShardsMax

const initialShardsHelp = "start with `N` shards that divide the full byte range evenly; text keys fall into only " +
	"a few of these shards, so for text keys start with 1 shard and split it"

func initCommand(cc *cli.Context) *cobra.Command {
	shards := 1
	var version, replicas uint32
	var standby bool
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Bootstrap a new cluster",
		Long: "Bootstrap a new cluster. Run this command once, against a single node that was started with an " +
			"empty store and without --join. Add the other nodes with `kiloraft start --join`. If the node already " +
			"belongs to a cluster, the command makes no changes and exits with code 1.\n\n" +
			fmt.Sprintf("If you request more than %d shards, the cluster starts with %d. ", catalog.DirectShardsMax, catalog.FoundingShards) +
			"These shards are split into the requested number once they are replicated, or after a few seconds if " +
			"the cluster has fewer than three nodes. The command waits for the splits to complete. If you " +
			"press Ctrl-C, they continue in the background.",
		Example: `  kiloraft init
  kiloraft init --endpoints 127.0.0.1:7400 --replicas 5`,
		Args: cli.NoArguments,
		// A new cluster has no users, and a node without a cluster refuses logins.
		PreRun: func(*cobra.Command, []string) {
			cc.IgnoreUser()
			cc.AcceptAnyCluster() // it creates a new one, and changes no existing one
		},
		RunE: cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			switch {
			case len(c.Endpoints) != 1:
				return cli.Usagef("--endpoints: pass one node, not %d; that node bootstraps the cluster and the others join it", len(c.Endpoints))
			case shards < 1 || shards > maxInitialShards:
				return cli.Usagef("--shards: must be between 1 and %d, got %d", maxInitialShards, shards)
			}
			if _, err := catalog.ReplicasRecord(int(replicas)); replicas != 0 && err != nil {
				return cli.Usagef("--replicas: must be 3, 5 or 7, got %d", replicas)
			}
			if err := checkFoundingVersion(ctx, c, clusterversion.Version(version)); err != nil {
				return err
			}
			request := &kiloraftpb.InitRequest{
				Shards: uint32(shards), ClusterVersion: version, Replicas: replicas, Standby: standby,
			}
			r, err := createCluster(ctx, c, request)
			if err != nil {
				return err
			}
			cluster, err := api.ToClusterID(r.GetClusterId())
			if err != nil {
				return err
			}
			if shards > catalog.DirectShardsMax {
				fmt.Fprintf(cc.Stderr, "created cluster %v; other nodes join it with --join %s\n", cluster, c.Endpoints[0])
				if _, err := cc.WaitWithProgress(ctx, c, func(s *kiloraftpb.StatusResponse) bool { return hasShards(s, shards) }); err != nil {
					return err
				}
			}
			if standby {
				cc.PrintMessage("The cluster is a standby. Start replication: `kiloraft standby run --from SOURCE`")
			}
			return cc.PrintLine(initRecord{Cluster: cluster.String(), Node: r.GetNodeId(), Shards: shards, ClusterVersion: api.ToClusterVersion(r.GetClusterVersion())},
				"created cluster %v with %s; other nodes join it with --join %s", cluster, words.Plural(uint64(shards), "shard"), c.Endpoints[0])
		}),
	}
	cmd.Flags().IntVar(&shards, "shards", 1, initialShardsHelp)
	cmd.Flags().Uint32Var(&replicas, "replicas", 0, "keep `N` replicas of each shard: 3, 5 or 7 (default 3)")
	cmd.Flags().Uint32Var(&version, "cluster-version", 0,
		fmt.Sprintf("start at cluster version `N`, from %d to %d, so that nodes with older binaries can join "+
			"(default: the newest version that the node supports)", clusterversion.Oldest, clusterversion.Newest))
	cmd.Flags().BoolVar(&standby, "standby", false,
		"create a standby cluster, which replicates another cluster until it is promoted")
	return cmd
}

// checkFoundingVersion refuses a cluster version that this program or the node does not support. 0 leaves the choice
// to the node.
func checkFoundingVersion(ctx context.Context, c *connection.Conn, version clusterversion.Version) error {
	if version == 0 {
		return nil
	}
	if version < clusterversion.Oldest || version > clusterversion.Newest {
		return cli.Usagef("--cluster-version: got %d, but this binary supports %s to %s",
			version, clusterversion.Oldest.Describe(), clusterversion.Newest.Describe())
	}
	newest, err := newestVersionOfNode(ctx, c)
	if err == nil && newest < version {
		return fmt.Errorf("--cluster-version: got %d, but the node supports cluster versions up to %s; start it with a newer binary", version, newest.Describe())
	}
	return err
}

// newestVersionOfNode returns the newest cluster version of the node, as soon as that accepts connections.
func newestVersionOfNode(ctx context.Context, c *connection.Conn) (clusterversion.Version, error) {
	info, err := connection.CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*kiloraftpb.InfoResponse, error) {
		return kiloraftpb.NewClusterClient(conn).Info(ctx, &kiloraftpb.InfoRequest{}, grpc.WaitForReady(true))
	})
	return api.ToClusterVersion(info.GetNewestClusterVersion()), err
}

// hasShards reports whether a new cluster has the user shards that it was asked for, and all are
// replicated.
func hasShards(s *kiloraftpb.StatusResponse, users int) bool {
	return s.GetShards() > uint64(users) && connection.FullyReplicated(s)
}

// createCluster creates a cluster on the node at the first endpoint, as soon as that accepts
// connections.
func createCluster(ctx context.Context, c *connection.Conn, request *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
	return connection.CallAnyEndpoint(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*kiloraftpb.InitResponse, error) {
		return kiloraftpb.NewAdminClient(conn).Init(ctx, request, grpc.WaitForReady(true))
	})
}

// initRecord is a new cluster as JSON.
type initRecord struct {
	Cluster string `json:"cluster"`
	Node    uint64 `json:"node"`
	Shards  int    `json:"shards"`

	ClusterVersion clusterversion.Version `json:"cluster_version"`
}
