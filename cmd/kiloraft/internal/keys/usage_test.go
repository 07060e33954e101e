package keys

import (
	"sync/atomic"
	"testing"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestUsage(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{OnUsage: func(q *pb.UsageRequest) (*pb.UsageResponse, error) {
		switch {
		case q.Exact && q.Continuation == nil:
			return &pb.UsageResponse{Usage: &pb.PrefixUsage{Keys: 1}, Exact: true, Continuation: []byte("more")}, nil
		}
		return &pb.UsageResponse{Exact: q.Exact, Revision: 7, Usage: &pb.PrefixUsage{Keys: 3000, Bytes: 1000, DirectKeys: 1, DirectBytes: 100, OtherKeys: 9, OtherBytes: 150,
			Children: []*pb.PrefixUsage{{Prefix: []byte("a\x1b/"), Keys: 2990, Bytes: 750}}}}, nil
	}})
	run := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"usage", "--endpoints", address}, args...)...)
	}
	run().Prints(t, ` KEYS   BYTES  OF TOTAL  PREFIX
3,000  1000 B   100.0 %  (all keys)
2,990   750 B    75.0 %    a\x1b/
    9   150 B    15.0 %    (other prefixes)
    1   100 B    10.0 %    (keys at this level)
estimated, except for the total of keys; --exact reads every key
`)
	run("--exact", "-o", "json").HasJSON(t, `{"exact":true,"revision":7,"keys":3000,"bytes":1000,"children":[{"keys":2990,"bytes":750,"children":[]}]}`)
	run("--depth", "0", "-o", "json").HasJSON(t, `{"other_keys":2999,"children":[]}`)
	for _, flag := range []string{"--depth=17", "--top=0", "--separator="} {
		run(flag).Fails(t, cli.ExitUsage, flag[:5], "must")
	}
}

func TestAWalkGoesOnAfterARefusal(t *testing.T) {
	cputest.Long(t)
	var refused atomic.Bool
	address := clitest.Serve(t, &clitest.Cluster{OnUsage: func(q *pb.UsageRequest) (*pb.UsageResponse, error) {
		switch {
		case q.Continuation == nil:
			return &pb.UsageResponse{Usage: &pb.PrefixUsage{Keys: 1}, Exact: true, Continuation: []byte("more")}, nil
		case !refused.Swap(true):
			return nil, api.Status(shard.ErrBusy)
		}
		return &pb.UsageResponse{Usage: &pb.PrefixUsage{Keys: 2}, Exact: true}, nil
	}})
	clitest.Command{}.Run(t, "usage", "--endpoints", address, "--exact", "-o", "json").HasJSON(t, `{"exact":true,"keys":2}`)
}
