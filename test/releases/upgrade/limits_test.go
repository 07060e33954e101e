//go:build releases

package upgrade

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// Until an upgrade is finalized the operator is told what limits need, whichever node is asked.
func TestLimitsDuringAnUpgrade(t *testing.T) {
	forVersionsBefore(t, clusterversion.V7, func(t *testing.T, old earlier) {
		c := found(t, old.binary)
		c.MustRun(nil, "kv", "put", "a/1", "v")
		c.join(today)
		older, newer := c.through(c.Nodes[0]), c.through(c.Nodes[1])
		set := []string{"limit", "set", "a/", "--keys", "1"}
		for _, command := range [][]string{set, {"limit", "list"}, {"limit", "remove", "a/"}} {
			older.Run(command...).ExpectRefusal(t, "0.7.0 or later on every node", "kiloraft upgrade finalize")
		}
		older.Run("usage").ExpectRefusal(t, "upgrade it, or list only upgraded nodes")
		expectNoLimits := func() {
			t.Helper()
			newer.Run(set...).ExpectRefusal(t, "a limit needs cluster version 7", "kiloraft upgrade finalize")
			releasetest.ExpectText(t, newer.Run("limit", "list").Stdout, "no limits")
			var used struct{ Keys, Bytes int }
			if newer.MustRun(&used, "usage", "a/", "--exact"); used.Keys != 1 || used.Bytes != 4 {
				t.Errorf("the usage is %+v", used)
			}
		}
		expectNoLimits()
		c.Nodes[0].Restart(today)
		expectNoLimits()
		c.finalize()
		c.MustRun(nil, set...)
		c.awaitFull("a/")
	})
}

func (c *cluster) awaitFull(prefix string) {
	c.T.Helper()
	keys := 0
	releasetest.Eventually(c.T, func() error {
		keys++
		return releasetest.Lacks(c.Run("kv", "put", fmt.Sprint(prefix, keys), "v").Stderr, "database space exceeded")
	})
}

func TestOldClientsAtALimit(t *testing.T) {
	forVersionsBefore(t, clusterversion.V7, func(t *testing.T, old earlier) {
		program := releasetest.Program(t, old.Commit, "testdata/limitclient")
		c := found(t, today)
		c.MustRun(nil, "limit", "set", "full/", "--keys", "1")
		c.MustRun(nil, "limit", "set", "slow/", "--rate", "1")
		c.awaitFull("full/")
		if err := releasetest.Run(t, program, c.EndpointList()).Decode(nil); err != nil {
			t.Fatal(err)
		}
		c.RunWith(old.binary, "kv", "put", "full/k", "v").ExpectRefusal(t, `database space exceeded: prefix "full/" has reached its quota of 1 key`)
		c.RunWith(old.binary, "kv", "put", "slow/k", "v", "--timeout", "2s").ExpectRefusal(t, "busy")
		releasetest.ExpectText(t, c.RunWith(old.binary, "status").Stdout, `prefix "full/": full`)
	})
}
