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
		first, last := c.nodes[0], c.nodes[2]
		oldVersion, newVersion := old.Version.Describe(), clusterversion.Newest.Describe()
		const unchanged = "nothing was changed"

		c.nodes[0].restart(today)
		c.nodes[1].restart(today)
		c.awaitVersion("mixed", old.Version)
		for _, n := range []*node{first, last} { // an old node passes on what it does not know
			c.through(n).expectAdvice("warning", "an upgrade is half done", "restart node 3 with the new binary", "`kiloraft upgrade finalize`")
			needed := newVersion
			if n == last && old.Version > clusterversion.V1 { // it answers itself, and does not know the later release
				needed = fmt.Sprint(uint32(clusterversion.Newest))
			}
			c.through(n).run("upgrade", "finalize").expectRefusal(t, unchanged, fmt.Sprint("supports cluster versions up to ", uint32(old.Version)), "a binary that supports version "+needed)
		}
		c.through(first).run("upgrade", "finalize", "--dry-run").expectRefusal(t, unchanged, "node 3 ("+last.address+") runs Kiloraft")

		last.restart(today)
		c.awaitVersion("upgraded", old.Version)
		c.expectAdvice("note", "an upgrade is not finalized", "run `kiloraft upgrade finalize`")
		expectText(t, c.run("upgrade", "finalize", "--dry-run").stdout, "would finalize the upgrade from cluster version "+oldVersion+" to "+newVersion)

		last.stop()
		c.through(first).run("upgrade", "finalize").expectRefusal(t, unchanged, "node 3 ("+last.address+") does not answer", "start each with the new binary", "`kiloraft node decommission`")

		last.start(old.binary).awaitReady()
		c.awaitVersion("mixed", old.Version)
		c.expectStoresAt(old.Version)

		last.restart(today)
		c.awaitVersion("upgraded", old.Version)
		c.finalize()
		c.expectStoresAt(clusterversion.Newest)
		for _, command := range []string{"status", "doctor"} {
			if o := c.run(command); o.stdout == "" || strings.Contains(o.stdout, "upgrade") {
				t.Errorf("%s after the finalization: %+v", command, o)
			}
		}
		expectText(t, c.run("upgrade", "finalize").stdout, "there is nothing to finalize")
	})
}

// expectAdvice expects all phrases from status, `upgrade status` and doctor, which must give them a severity.
func (c *cluster) expectAdvice(severity string, phrases ...string) {
	c.t.Helper()
	says := func(args ...string) error {
		return lacks(strings.Join(strings.Fields(c.run(args...).stdout), " "), phrases...) // lines may be folded
	}
	// A node that has just started may not have heard from all others.
	releasetest.Eventually(c.t, func() error { return errors.Join(says("status"), says("upgrade", "status")) })
	releasetest.Eventually(c.t, func() error {
		type finding struct{ Severity, What, Todo string }
		var doctor struct{ Findings []finding }
		o := c.run("doctor", "-o", "json")
		_ = o.decode(&doctor) // a warning makes the exit code 1
		if !slices.ContainsFunc(doctor.Findings, func(f finding) bool { return f.Severity == severity && lacks(f.What+" "+f.Todo, phrases...) == nil }) {
			return fmt.Errorf("doctor has no %s with %q: %+v", severity, phrases, o)
		}
		return nil
	})
}
