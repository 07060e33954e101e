package sim

import (
	"bytes"
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// directoryDifference returns how the directory differs from the descriptors of the shards, or "".
// It must have one record for each shard, in order of key, and no others.
func (c *Cluster) directoryDifference() string {
	meta, _ := c.leaderOf(shard.MetaID)
	if meta == nil {
		return "the meta shard has no leader"
	}
	v := meta.engine.NewView()
	defer v.Close()
	rows, resume, err := v.Scan(storage.ScanOptions{Span: router.DirectorySpan(), At: shard.MaxRevision, RowsMax: shard.PageRowsMax, BytesMax: shard.PageBytesMax})
	if err != nil {
		return "the directory cannot be read: " + err.Error()
	}
	for i := range rows {
		e, err := router.DecodeDirectoryRecord(rows[i].Value)
		if err != nil {
			return "a record of the directory does not decode: " + err.Error()
		}
		if c.checker.merges.absorbed[e.Descriptor.ID] != nil {
			return fmt.Sprintf("the directory has a record of shard %d, which was absorbed: %v", e.Descriptor.ID, e.Descriptor)
		}
		_, state := c.leaderOf(e.Descriptor.ID)
		said, is := shard.AppendDescriptor(nil, &e.Descriptor), shard.AppendDescriptor(nil, &state.Descriptor)
		if !bytes.Equal(said, is) {
			return fmt.Sprintf("the directory record of shard %d is %v, but its descriptor is %v", e.Descriptor.ID, e.Descriptor, state.Descriptor)
		}
	}
	if resume != nil || len(rows) != len(c.shards()) {
		return fmt.Sprintf("the directory has %d records, and there are %d shards", len(rows), len(c.shards()))
	}
	return ""
}
