package process

import (
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func TestInitTakesTheVersionsThatBothBinariesRunAt(t *testing.T) {
	initAt := func(node clusterversion.Version, version string) clitest.Result {
		address := clitest.Serve(t, &clitest.Cluster{Newest: node,
			OnInit: func(q *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
				return &kiloraftpb.InitResponse{ClusterId: []byte{1, 15: 1}, ClusterVersion: q.ClusterVersion}, nil
			}})
		return clitest.Command{}.Run(t, "init", "--endpoints", address, "--cluster-version", version, "-o", "json")
	}
	initAt(14, "14").HasJSON(t, `{"cluster_version": 14}`)
	initAt(15, "14").HasJSON(t, `{"cluster_version": 14}`)
	initAt(15, "15").HasJSON(t, `{"cluster_version": 15}`)
	initAt(14, "15").Fails(t, cli.ExitFailed, "the node supports cluster versions up to 14")
	for _, version := range []string{"1", "13", "999"} {
		initAt(15, version).Fails(t, cli.ExitUsage, "this binary supports 14")
	}
}
