//go:build releases

package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestHalfDoneUpgrade checks what status, doctor and `upgrade finalize` say on the way through an upgrade, and that
// a finalization which is refused leaves the way back open.
func TestHalfDoneUpgrade(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := startCluster(t, old.binary, 3)
		first, last := c.Nodes[0], c.Nodes[2]
		oldVersion, newVersion := old.Version.Describe(), clusterversion.Newest.Describe()
		const unchanged = "nothing was changed"

		c.Nodes[0].Restart(today)
		c.Nodes[1].Restart(today)
		c.awaitVersion("mixed", old.Version)
		for _, n := range []*node{first, last} { // an old node passes on what it does not know
			c.through(n).expectAdvice("warning", "an upgrade is in progress", "restart node 3 with the new binary", "`kiloraft upgrade finalize`")
			needed := newVersion
			if n == last { // it answers itself, and does not know the later release
				needed = fmt.Sprint(uint32(clusterversion.Newest))
			}
			c.through(n).Run("upgrade", "finalize").ExpectRefusal(t, unchanged, fmt.Sprint("supports cluster versions up to ", uint32(old.Version)), "a binary that supports version "+needed)
		}
		c.through(first).Run("upgrade", "finalize", "--dry-run").ExpectRefusal(t, unchanged, "node 3 ("+last.Address+") runs Kiloraft")

		last.Restart(today)
		c.awaitVersion("upgraded", old.Version)
		c.expectAdvice("note", "an upgrade is not finalized", "run `kiloraft upgrade finalize`")
		releasetest.ExpectText(t, c.Run("upgrade", "finalize", "--dry-run").Stdout, "would finalize the upgrade from cluster version "+oldVersion+" to "+newVersion)

		last.Stop()
		c.through(first).Run("upgrade", "finalize").ExpectRefusal(t, unchanged, "node 3 ("+last.Address+") is unreachable", "start each with the new binary", "`kiloraft node decommission`")

		last.Start(old.binary).AwaitReady()
		c.awaitVersion("mixed", old.Version)
		c.expectStoresAt(old.Version)

		last.Restart(today)
		c.awaitVersion("upgraded", old.Version)
		c.finalize()
		c.expectStoresAt(clusterversion.Newest)
		for _, command := range []string{"status", "doctor"} {
			if o := c.Run(command); o.Stdout == "" || strings.Contains(o.Stdout, "upgrade") {
				t.Errorf("%s after the finalization: %+v", command, o)
			}
		}
		releasetest.ExpectText(t, c.Run("upgrade", "finalize").Stdout, "there is nothing to finalize")
	})
}

// expectAdvice expects all phrases from status, `upgrade status` and doctor, which must give them a severity.
func (c *cluster) expectAdvice(severity string, phrases ...string) {
	c.T.Helper()
	says := func(args ...string) error {
		return releasetest.Lacks(strings.Join(strings.Fields(c.Run(args...).Stdout), " "), phrases...) // lines may be folded
	}
	// A node that has just started may not have heard from all others.
	releasetest.Eventually(c.T, func() error { return errors.Join(says("status"), says("upgrade", "status")) })
	releasetest.Eventually(c.T, func() error {
		type finding struct{ Severity, What, Todo string }
		var doctor struct{ Findings []finding }
		o := c.Run("doctor", "-o", "json")
		_ = o.Decode(&doctor) // a warning makes the exit code 1
		if !slices.ContainsFunc(doctor.Findings, func(f finding) bool {
			return f.Severity == severity && releasetest.Lacks(f.What+" "+f.Todo, phrases...) == nil
		}) {
			return fmt.Errorf("doctor has no %s with %q: %+v", severity, phrases, o)
		}
		return nil
	})
}
