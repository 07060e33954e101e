package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// realNode runs command lines against a node that has 120 keys with the prefix p/, and one on each side of it.
type realNode struct {
	t       *testing.T
	cluster *clustertest.Cluster
}

// realValueBytes makes the last ten keys about half of the prefix.
func realValueBytes(i int) int { return 100 + 1000*(i/110) }

func startRealNode(t *testing.T, version clusterversion.Version) realNode {
	n := realNode{t, clustertest.Start(t, clustertest.Config{Version: version})}
	keys := map[string]int{"a": 50_000, "z/only": 50_000}
	for i := range 120 {
		keys[fmt.Sprintf("p/%03d", i)] = realValueBytes(i)
	}
	c := n.cluster.Client()
	for key, size := range keys {
		if _, err := c.Put(t.Context(), []byte(key), make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func (n realNode) run(line string) clitest.Result {
	env := map[string]string{"KILORAFT_ENDPOINTS": n.cluster.Endpoints[0], "KILORAFT_TIMEOUT": "1m"}
	return clitest.Command{Env: env}.Run(n.t, strings.Fields(line)...)
}

// sizes returns the true bytes of the prefix p/ in each of its shards.
func (n realNode) sizes() (sizes []int) {
	var shards []ShardRecord
	clitest.ReadJSON(n.t, n.run("shard list --prefix p/ --node 1 -o json"), &shards)
	for _, s := range shards {
		size := 0
		for i := range 120 {
			if key := fmt.Sprintf("p/%03d", i); key >= s.Start && (s.End == "" || key < s.End) {
				size += len(key) + realValueBytes(i)
			}
		}
		sizes = append(sizes, size)
	}
	return sizes
}

func (n realNode) expectEven(shards int) {
	n.t.Helper()
	if sizes := n.sizes(); len(sizes) != shards || slices.Max(sizes) > 2*slices.Min(sizes) {
		n.t.Fatalf("the prefix has the shards %v, want %d even ones", sizes, shards)
	}
}

func TestAPrefixIsSplitAndMergedOnce(t *testing.T) {
	t.Parallel()
	n := startRealNode(t, 0)
	n.run("shard split --prefix p/ --into 6 --dry-run").Succeeds(t, `dry run: would split prefix "p/" into 6 parts`)
	n.expectEven(1)
	n.run("shard split --prefix p/ --into 6").Succeeds(t, `split prefix "p/" into 6 parts`)
	n.run("shard split --prefix p/ --into 6").Succeeds(t, "nothing to do")
	n.run("shard split --prefix p/ --into 6 -o json").HasJSON(t, `{"splits": [], "dry_run": false}`)
	n.expectEven(6)
	n.run("shard scatter --prefix p/").Succeeds(t, "nothing to do")
	n.run("shard split --prefix q/ --into 6").Fails(t, cli.ExitFailed, `prefix "q/" has no keys`, "--at")
	r := n.run("shard split --prefix z/ --into 6")
	if r.Succeeds(t, "into 1 part "); !strings.Contains(r.Stderr, "too few or too large for 6 parts") {
		t.Errorf("%+v", r)
	}
	n.run("shard list --node 2").Fails(t, cli.ExitFailed, "there is no node 2")

	n.run("limit set p/119 --keys 10").Succeeds(t)
	n.run("shard merge --prefix p/ --dry-run").Succeeds(t, `would merge the 8 shards of prefix "p/" into 3`,
		`the boundary at "p/119" stays`)
	n.run("limit remove p/119 --keep-borders").Succeeds(t)
	n.run("shard merge --prefix p/ -o json").HasJSON(t, `{"shards_before": 8, "shards_after": 1, "staying": []}`)
	n.run("shard merge --prefix p/").Prints(t, "nothing to do: prefix \"p/\" is in 1 shard\n")
	n.run("shard list --prefix p/ -o json").HasJSON(t, `[{"start": "p/", "end": "p0"}]`)

	n.run("shard split --key p/000 --middle").Succeeds(t, "split shard ")
	n.run("shard split --key p/000 --middle").Succeeds(t, "nothing to do", "to halve it again")
	n.run("shard split --key p/119 --middle").Succeeds(t, "nothing to do")
	n.expectEven(2)
	var first []ShardRecord
	clitest.ReadJSON(t, n.run("shard list --prefix p/000 -o json"), &first)
	n.run(fmt.Sprintf("shard split %d --middle", first[0].ID)).Succeeds(t, "split shard ")
	n.run("shard split --key p/119 --middle").Succeeds(t, "split shard ")
	n.expectEven(4)
	n.run("shard split --key z/only --middle").Succeeds(t, "has only one key")
	n.run("shard split --key q --middle").Fails(t, cli.ExitFailed, "has no keys", "--at")
	n.run("shard split 1 --middle").Fails(t, cli.ExitFailed, "meta shard")
}

func TestPrefixCommandsKeepAPin(t *testing.T) {
	t.Parallel()
	n := startRealNode(t, 0)
	n.run("placement pin --prefix p/0 --nodes 1").Succeeds(t)
	n.run("shard split --prefix p/0 --into 4").Succeeds(t, `split prefix "p/0" into 4 parts`)
	n.run("shard split --prefix p/0 --into 4").Succeeds(t, "nothing to do")
	for prefix, says := range map[string]bool{"p/": true, "p/0": true, "p/00": true, "p/1": false} {
		r := n.run("shard scatter --prefix " + prefix)
		if r.Succeeds(t, "nothing to do"); strings.Contains(r.Stderr, `prefix "p/0" is pinned to node 1`) != says {
			t.Errorf("%s: %+v", prefix, r)
		}
	}
	n.run("shard merge --prefix p/").Succeeds(t, `merged the 6 shards of prefix "p/" into 3`,
		`the boundary at "p/0" stays: prefix "p/0" is pinned`, `the boundary at "p/1" stays: prefix "p/0" is pinned`)
	n.run("shard merge --prefix p/").Succeeds(t, "nothing to do")
	n.run("shard list --prefix p/0 -o json").HasJSON(t, `[{"start": "p/0", "end": "p/1"}]`)
}

func TestPrefixCommandsDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	n := startRealNode(t, clusterversion.V14)
	n.run("shard split --prefix p/ --into 6").Fails(t, cli.ExitFailed, "kiloraft upgrade finalize")
	old := clitest.Serve(t, &clitest.Cluster{}) // it has none of the methods
	for _, line := range []string{"split --prefix p/ --into 2", "split 2 --middle", "merge --prefix p/",
		"scatter --prefix p/"} {
		n.run("shard "+line+" --endpoints "+old).Fails(t, cli.ExitFailed, "too old for this command")
	}
}

func TestWrongUsageOfPrefixes(t *testing.T) {
	for line, message := range map[string]string{
		"split --prefix= --into 2":          "is a variable not set? To split the whole keyspace, pass --at",
		"split --prefix p":                  "must be passed together",
		"split --into 2":                    "must be passed together",
		"split --prefix p --into 0":         "between 1 and 1,000",
		"split --prefix p --into 2k":        "between 1 and 1,000",
		"split --prefix p --into 2 --at q":  "only one of them",
		"split --prefix p --into 2 --key q": "only one of them",
		"split 2 --middle --at q":           "only one of them",
		"split --middle":                    "ID or --key is missing",
		"merge --prefix=":                   "--prefix is empty",
		"merge --prefix p --at q":           "not both",
		"scatter --prefix=":                 "--prefix is empty",
		"scatter 2 --prefix p":              "only one of them",
		"list --node 0":                     "is not a node ID",
	} {
		clitest.Command{}.Run(t, strings.Fields("shard "+line)...).Fails(t, cli.ExitUsage, message)
	}
}
