package format1

import (
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Membership is storage.Engine.Membership for a store of format 1, which it does not change. It returns false for any
// other store, and for one that it cannot read: Convert says why.
func Membership(cfg Config) (m storage.Membership, ok bool) {
	c := newConversion(cfg)
	if c.readStage() != stageOld {
		return m, false
	}
	lock, err := storage.Lock(c.FS, c.Dir)
	if err != nil {
		return m, false
	}
	defer lock.Close()
	err = c.readStore(lock, func(db *pebble.DB) (err error) {
		m, err = readMembership(db)
		return err
	})
	return m, err == nil && m.Identity.Node != 0
}

func readMembership(db pebble.Reader) (m storage.Membership, err error) {
	it, err := db.NewIter(nil)
	if err != nil {
		return m, err
	}
	defer it.Close()
	record := func(key []byte) *codec.Reader {
		if !it.SeekGE(key) || !slices.Equal(it.Key(), key) {
			return nil
		}
		r := codec.NewReader(slices.Clone(it.Value()))
		r.Format(recordFormat)
		return &r
	}
	if r := record([]byte(identityKey)); r != nil {
		copy(m.Identity.Cluster[:], r.Take(uint64(len(m.Identity.Cluster))))
		m.Identity.Node, m.Identity.Incarnation = shard.NodeID(r.Uvarint()), r.Uvarint()
		if err := r.Done(); err != nil {
			return m, err
		}
	}
	if r := record(append(binary.BigEndian.AppendUint64([]byte(replicaPrefix), metaShard), stateRecord, sentinel)); r != nil {
		for range stateNumbers {
			r.Uvarint()
		}
		if m.Meta, err = shard.DecodeDescriptor(r.Rest()); err != nil {
			return m, err
		}
	}
	m.Addresses = map[shard.NodeID]storage.NodeAddress{}
	for ok := it.SeekGE([]byte(addressPrefix + "\x00")); ok && hasPrefix(it.Key(), addressPrefix); ok = it.Next() {
		if len(it.Key()) != addressKeyLen || len(it.Value()) == 0 {
			return m, malformed("%x is no address", it.Key())
		}
		node := shard.NodeID(binary.BigEndian.Uint64(it.Key()[len(addressPrefix):]))
		m.Addresses[node] = storage.NodeAddress{Address: string(it.Value()[1:])}
	}
	return m, it.Error()
}
