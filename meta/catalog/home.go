package catalog

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
)

// The record of the home is of cluster version 8. Backups leave it out, because it names nodes.
const homeFormat = 1

func homeKey() []byte { return append([]byte{shard.SystemKeyspace}, "home"...) }

func encodeHome(h meta.Home) []byte {
	b := codec.AppendBytes([]byte{homeFormat}, string(h.Policy))
	b = codec.AppendUvarints(b, uint64(h.Rank), uint64(len(h.Nodes)))
	for _, id := range h.Nodes {
		b = codec.AppendUvarints(b, uint64(id))
	}
	return b
}

func decodeHome(value []byte) (meta.Home, error) {
	if value == nil {
		return meta.Home{}, nil
	}
	r := codec.NewReader(value)
	r.Format(homeFormat)
	h := meta.Home{Policy: meta.LeaderPolicy(r.Bytes())}
	rank := r.Uvarint()
	if rank > uint64(len(h.Policy.Localities())) {
		r.Fail("rank %d", rank)
	}
	h.Rank = int(rank)
	for count := r.Uvarint(); count > 0 && r.Err() == nil; count-- {
		h.Nodes = append(h.Nodes, shard.NodeID(r.Uvarint()))
	}
	if err := r.Done(); err != nil {
		return meta.Home{}, fmt.Errorf("the record of the home: %w", err)
	}
	return h, nil
}

// ReadHome reads where leaders are to be.
func (c *Catalog) ReadHome(done func(meta.Home, error)) {
	readRecord(c, "reading the home", homeKey(), decodeHome, done)
}

// ReplaceHome writes the home if the stored one is still the expected one. So a late write of a deposed driver replaces
// no newer decision. done gets the home as it is then.
func (c *Catalog) ReplaceHome(expected, next meta.Home, done func(meta.Home, error)) {
	changeRecord(c, "recording the home", homeKey(), decodeHome, func(old meta.Home) ([]byte, error) {
		if !old.Equal(expected) {
			return nil, nil
		}
		return encodeHome(next), nil
	}, done)
}
