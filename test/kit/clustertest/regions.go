package clustertest

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// InRegions returns a configuration with one node for each name, which has the locality region=NAME.
func InRegions(names ...string) Config {
	next := 0
	return Config{Nodes: len(names), Change: func(node *server.Config) {
		node.Locality = shard.Locality("region=" + names[next])
		next++
	}}
}

// HasStored reports whether a file in a node's store has some bytes. The node should be stopped. The bytes must be too
// random to be compressed.
func (c *Cluster) HasStored(i int, value []byte) (found bool) {
	c.t.Helper()
	err := filepath.WalkDir(c.Configs[i].Store, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		found = found || bytes.Contains(content, value)
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return found
}
