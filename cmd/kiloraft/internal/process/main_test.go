package process

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// fakeNodeVariable makes the test binary behave like kiloraft with fake nodes. The demo starts
// its own executable, which is the test binary here.
const fakeNodeVariable = "FAKE_NODES"

func TestMain(m *testing.M) {
	if os.Getenv(fakeNodeVariable) != "" && len(os.Args) > 1 && (os.Args[1] == "start" || os.Args[1] == "demo") {
		cc := cli.New(clitest.Build, os.Stdin, os.Stdout, os.Stderr, os.LookupEnv)
		os.Exit(cc.Run(context.Background(), Commands(cc, runFakeNode), os.Args[1:]))
	}
	clitest.Main(m, withServer(func(context.Context, server.Config) error { return errors.New("a server was started") }))
}

// runFakeNode serves the status of a node. Nodes find each other by files beside their stores.
func runFakeNode(ctx context.Context, c server.Config) error {
	if os.Getenv(fakeNodeVariable) == "broken" && len(c.Join) > 0 {
		return &shard.InvalidError{Field: "store", Reason: "is broken on purpose"}
	}
	dir := filepath.Dir(c.Store)
	var shards atomic.Uint64
	fake := &clitest.Cluster{OnInit: func(q *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
		shards.Store(uint64(q.GetShards()) + 1)
		return &kiloraftpb.InitResponse{}, nil
	}}
	fake.OnStatus = func() (*kiloraftpb.StatusResponse, error) {
		if shards.Load() == 0 {
			return nil, &shard.NoClusterError{WaitsFor: "init"}
		}
		live, err := filepath.Glob(filepath.Join(dir, "live-*"))
		r := &kiloraftpb.StatusResponse{Nodes: uint64(len(live)), NodesLive: uint64(len(live)), Shards: shards.Load()}
		for i, name := range live {
			_, address, _ := strings.Cut(filepath.Base(name), "-")
			r.NodeInfos = append(r.NodeInfos, &kiloraftpb.NodeInfo{Id: uint64(i + 1), Address: address, Live: true, Leaders: uint64(i % 2)})
		}
		return r, err
	}
	s, l, err := fake.Listen(c.Listen, c.CertsDir)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "live-"+c.Listen), nil, 0o600); err != nil {
		return err
	}
	return s.Serve(l)
}

// withServer returns the commands of this package. `start` calls run in place of a server.
func withServer(run func(context.Context, server.Config) error) func(*cli.Context) []*cobra.Command {
	return func(cc *cli.Context) []*cobra.Command { return append(Commands(cc, run), CertCommand(cc)) }
}
