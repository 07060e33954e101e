package cluster

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func limitRunner(t *testing.T, f *clitest.Cluster) func(args ...string) clitest.Result {
	address := clitest.Serve(t, f)
	return func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"limit", "--endpoints", address}, args...)...)
	}
}

func TestLimitSet(t *testing.T) {
	limit := limitRunner(t, &clitest.Cluster{OnSetLimit: func(q *kiloraftpb.SetLimitRequest) (*kiloraftpb.SetLimitResponse, error) {
		r := &kiloraftpb.SetLimitResponse{Limit: &kiloraftpb.Limit{Prefix: q.Prefix, User: q.User, Keys: q.GetKeys(), Bytes: q.GetBytes(), Rate: q.GetRate()}}
		switch string(q.Prefix) {
		case "a/":
			r.Borders = [][]byte{q.Prefix, []byte("a0")}
		case "had":
			if r.Previous, r.SilentNodes = (&kiloraftpb.Limit{Prefix: q.Prefix, Keys: 1, Rate: 2}), []uint64{3}; q.Keys == nil || q.Bytes != nil {
				t.Errorf("0 is not told from a flag that is left out: %v", q)
			}
		}
		return r, nil
	}})
	limit("set", "a/", "--keys", "2M", "--bytes", "1.5 GiB", "--rate", "1,000/s").Prints(t,
		`prefix "a/" is limited to 2,000,000 keys, 1.5 GiB and 1,000 requests per second on each node
the cluster now keeps the shard boundaries at "a/" and "a0"
`)
	limit("set", "a/", "--keys", "1", "--dry-run").Prints(t, `dry run: would limit prefix "a/" to 1 key
the cluster would keep the shard boundaries at "a/" and "a0"
`)
	limit("set", "had", "--keys", "none", "--rate", "5").Succeeds(t, "(before: 1 key and 2 requests per second on each node)", "not confirmed by node 3")
	limit("set", `\x1b\xff`, "--bytes", "1k", "-o", "json").HasJSON(t,
		`{"prefix": "\\x1b\\xff", "user": "", "keys": 0, "bytes": 1024, "rate": 0, "borders": [], "silent_nodes": [], "dry_run": false}`)
	limit("set", "--for-user", ` \x2dann `, "--rate", "1").Succeeds(t, `user "-ann" is limited to 1 request per second`)
	if r := limit("set", "a/*", "--keys", "1"); r.Code != 0 || !strings.Contains(r.Stderr, "a prefix is not a pattern, so the limit applies only to keys with a literal *; did you mean a/?") {
		t.Errorf("a pattern: %+v", r)
	}

	limit("set", "a").Fails(t, cli.ExitUsage, "no limit was specified")
	limit("set", "", "--keys", "1").Fails(t, cli.ExitUsage, "needs a prefix of at least 1 byte")
	limit("set", "--user", "ann", "--rate", "1").Fails(t, cli.ExitUsage, "--user only sets the user")
	limit("set", "a", "--for-user", "ann", "--rate", "1").Fails(t, cli.ExitUsage, "not both")
	limit("set", "--for-user", "ann", "--keys", "1").Fails(t, cli.ExitUsage, "can only have a --rate")
	limit("set", "a", "--rate", "10MB/s").Fails(t, cli.ExitUsage, "requests per second")
	limit("set", "a", "--rate", "2G").Fails(t, cli.ExitUsage, "the maximum is 1,000,000,000")
	limit("set", "a", "--keys", "-1").Fails(t, cli.ExitUsage, "must be a whole number")
}

func TestLimitRemove(t *testing.T) {
	limit := limitRunner(t, &clitest.Cluster{OnRemoveLimit: func(q *kiloraftpb.RemoveLimitRequest) (*kiloraftpb.RemoveLimitResponse, error) {
		r := &kiloraftpb.RemoveLimitResponse{}
		if string(q.Prefix) == "a/" {
			if r.Removed = (&kiloraftpb.Limit{Prefix: q.Prefix, Keys: 5}); !q.KeepBorders {
				r.Borders = [][]byte{q.Prefix}
			}
		}
		return r, nil
	}})
	limit("remove", "a/").Prints(t, "removed the limit of prefix \"a/\": 5 keys\nplacement may remove the shard boundary at \"a/\"\n")
	limit("remove", "a/", "--keep-borders", "--dry-run").Prints(t, "dry run: would remove the limit of prefix \"a/\": 5 keys\n")
	limit("remove", "--for-user", "ann").Fails(t, cli.ExitNotFound, `user "ann" has no limit`)
	limit("remove").Fails(t, cli.ExitUsage, "PREFIX or --for-user is missing")
}

func TestLimitList(t *testing.T) {
	limit := limitRunner(t, &clitest.Cluster{Limits: []*kiloraftpb.LimitInfo{
		{Limit: &kiloraftpb.Limit{Prefix: []byte("a/"), Keys: 1000}, Quota: &kiloraftpb.QuotaUse{Keys: 1020, Exact: true, Full: true}},
		{Limit: &kiloraftpb.Limit{Prefix: []byte("b/"), Bytes: 10 << 20}, Quota: &kiloraftpb.QuotaUse{Keys: 7, Bytes: 8 << 20}},
		{Limit: &kiloraftpb.Limit{Prefix: []byte("c\n"), Keys: 5, Rate: 10}, Rate: &kiloraftpb.RateUse{}},
		{Limit: &kiloraftpb.Limit{User: "ann", Rate: 100}, Rate: &kiloraftpb.RateUse{AdmittedPerSecond: 200, BusiestNodePerSecond: 70}},
		{Limit: &kiloraftpb.Limit{User: "\x1b[2J", Rate: 100}, Rate: &kiloraftpb.RateUse{BusiestNodePerSecond: 99.7, RefusedPerSecond: 0.1}},
	}})
	limit("list").Prints(t, `FOR     NAME     KEYS            BYTES                 REQUESTS/S  STATE
prefix  a/       1,020 of 1,000  –                     –           full
prefix  b/       –               ~8.0 MiB of 10.0 MiB  –           near
prefix  c\x0a    ? of 5          –                     0 of 10     unknown
user    ann      –               –                     70 of 100   ok
user    \x1b[2J  –               –                     100 of 100  throttled, 1/s rejected
`)
	limit("list", "-o", "json").Succeeds(t, `"state": "full"`, `"quota_use": null`, `"busiest_node_per_second": 70`)
	none := limitRunner(t, &clitest.Cluster{})
	none("list").Succeeds(t, "no limits")
	none("list", "-o", "json").Prints(t, "[]\n")
}
