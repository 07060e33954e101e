package catalog

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A counter holds the last ID that was allocated, in 8 bytes, big endian. The increment command
// keeps it and returns it in this form.
const (
	nodeCounter      = "id/node"
	operationCounter = "id/operation"
	shardCounter     = "id/shard"
)

func counterKey(name string) []byte {
	return append([]byte{shard.SystemKeyspace}, name...)
}

func encodeCounter(last uint64) []byte { return binary.BigEndian.AppendUint64(nil, last) }

func decodeCounter(b []byte) (uint64, error) {
	r := codec.NewReader(b)
	last := r.Uint64()
	return last, r.Done()
}

// AllocateNode allocates a node ID that no other node ever has. If an answer is lost, that ID is
// never used.
func (c *Catalog) AllocateNode(done func(shard.NodeID, error)) {
	c.allocate(nodeCounter, "a node ID", func(id uint64, err error) { done(shard.NodeID(id), err) })
}

// AllocateShards allocates count consecutive shard IDs that no other shard ever has. If an answer is
// lost, these IDs are never used.
func (c *Catalog) AllocateShards(count int, done func(first shard.ID, err error)) {
	c.allocateMany(shardCounter, "shard IDs", uint64(count), func(id uint64, err error) { done(shard.ID(id), err) })
}

// allocateOperation allocates an ID for an operation on a shard or a node.
func (c *Catalog) allocateOperation(done func(uint64, error)) {
	c.allocate(operationCounter, "an operation ID", done)
}

func (c *Catalog) allocate(counter, what string, done func(uint64, error)) {
	c.allocateMany(counter, what, 1, done)
}

func (c *Catalog) allocateMany(counter, what string, count uint64, done func(first uint64, err error)) {
	r := &request{c: c, what: "allocating " + what, end: func(err error) { done(0, err) }}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindIncrement, Key: counterKey(counter), Delta: count}, func(res shard.Result) {
			last, err := decodeCounter(res.Value)
			if err != nil {
				r.failed(err)
				return
			}
			done(last-count+1, nil)
		})
	})
}
