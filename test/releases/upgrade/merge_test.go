//go:build releases

package upgrade

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// A program of an earlier commit notices no merge, and gets a large delete as one revision in one response.
func TestOldClientAcrossMergesAndALargeDelete(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		program := releasetest.Program(t, old.Commit, "testdata/mergeclient")
		c := found(t, today)
		if err := releasetest.Run(t, program, c.EndpointList(), today).Decode(nil); err != nil {
			t.Fatal(err)
		}
		var shards []struct{ ID uint64 }
		if c.MustRunWith(old.binary, &shards, "shard", "list"); len(shards) != 2 {
			t.Errorf("the old command line lists the shards %v, want the meta shard and one more", shards)
		}
	})
}
