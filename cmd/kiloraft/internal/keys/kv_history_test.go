package keys

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// Package client tests deletes, with a real node.
func TestKVHistory(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("k", "k", "other", "k")
	c.Store.GCThreshold = 6
	c.Run(t, "kv", "history", "k").Is(t, cli.ExitDone, "7\tput\tk\tv\n5\tput\tk\tv\n", cutOffText(5)+"\n")
	c.Run(t, "kv", "history", "k", "--limit", "1").
		Is(t, cli.ExitDone, "7\tput\tk\tv\n", "for older versions add --revision 6\n")
	c.Run(t, "kv", "history", "k", "--revision", "6", "-o", "json").
		HasJSON(t, `{"versions":[{"type":"put","key":"k","value":"v","revision":5}],"revision":6,"next":0,"compacted":5}`)
	c.Run(t, "kv", "history", "k", "--revision", "4").Fails(t, cli.ExitNotFound, "cut off")
	c.Run(t, "kv", "history", "k", "--limit=-1").Fails(t, cli.ExitUsage, "below 0")

	c.Put(slices.Repeat([]string{"k"}, 1000)...)
	var all struct{ Versions []eventRecord }
	clitest.ReadJSON(t, c.Run(t, "kv", "history", "k", "-o", "json"), &all)
	if len(all.Versions) != 1002 {
		t.Errorf("two pages have %d versions", len(all.Versions))
	}
}
