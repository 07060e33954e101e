package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// addressBytesMax bounds an address: a host name and a port.
const addressBytesMax = 512

// Identity names the node that a store belongs to.
type Identity struct {
	Cluster shard.ClusterID
	Node    shard.NodeID
	// Incarnation grows by one, durably, with each start of the node.
	Incarnation uint64
}

// Identity returns the store's identity. It returns false if the store has none yet.
func (e *Engine) Identity() (Identity, bool, error) {
	return readRecord(e.db, identityKey(), decodeIdentity)
}

// PutIdentity stages the store's identity.
func (b *Batch) PutIdentity(id Identity) { b.set(identityKey(), appendIdentity(nil, id)) }

func appendIdentity(b []byte, id Identity) []byte {
	b = append(b, recordFormat)
	b = append(b, id.Cluster[:]...)
	return codec.AppendUvarints(b, uint64(id.Node), id.Incarnation)
}

func decodeIdentity(b []byte) (Identity, error) {
	r := newReader(b)
	r.Format(recordFormat)
	var id Identity
	copy(id.Cluster[:], r.Take(uint64(len(id.Cluster))))
	id.Node, id.Incarnation = shard.NodeID(r.Uvarint()), r.Uvarint()
	return id, r.Done()
}

// NodeAddress is where a node was last known to be. Of two addresses the one with the higher
// incarnation is newer.
type NodeAddress struct {
	Address     string // host:port
	Incarnation uint64 // of the start with which the node took the address
}

// AddressBook returns the last known address of each node.
func (e *Engine) AddressBook() (map[shard.NodeID]NodeAddress, error) {
	lower, upper := addressBounds()
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, err
	}
	book := map[shard.NodeID]NodeAddress{}
	err = func() error {
		for it.First(); it.Valid(); it.Next() {
			if len(it.Key()) != addressKeyLen {
				return malformed("key %x is not of an address", it.Key())
			}
			node := shard.NodeID(binary.BigEndian.Uint64(it.Key()[3:]))
			value, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			if book[node], err = decodeAddress(value); err != nil {
				return fmt.Errorf("address of node %d: %w", node, err)
			}
		}
		return it.Error()
	}()
	return book, errors.Join(err, it.Close())
}

// Membership is what a store knows of its cluster before its node runs.
type Membership struct {
	Identity  Identity
	Addresses map[shard.NodeID]NodeAddress
	Meta      shard.Descriptor // as far as the store has applied the meta shard's log; zero without a replica
}

// Membership returns false for a store without an identity.
func (e *Engine) Membership() (m Membership, ok bool, err error) {
	if m.Identity, ok, err = e.Identity(); err != nil || !ok {
		return m, false, err
	}
	if m.Addresses, err = e.AddressBook(); err != nil {
		return m, false, err
	}
	meta, _, err := e.ReplicaState(shard.MetaID)
	m.Meta = meta.Descriptor
	return m, err == nil, err
}

// PutAddress stages the address of a node. An empty address removes the record.
func (b *Batch) PutAddress(node shard.NodeID, a NodeAddress) {
	if a.Address == "" {
		b.delete(addressKey(node))
		return
	}
	b.set(addressKey(node), appendAddress(nil, a))
}

// addressFormat is the format of an address record. Format 1 had no incarnation.
const addressFormat byte = 2

func appendAddress(b []byte, a NodeAddress) []byte {
	return append(codec.AppendUvarints(append(b, addressFormat), a.Incarnation), a.Address...)
}

func decodeAddress(b []byte) (NodeAddress, error) {
	r := newReader(b)
	r.Format(addressFormat)
	a := NodeAddress{Incarnation: r.Uvarint(), Address: string(r.Rest())}
	if len(a.Address) == 0 || len(a.Address) > addressBytesMax {
		r.Fail("an address of %d bytes", len(a.Address))
	}
	return a, r.Done()
}

// SupportDuration returns the longest time for which the node has ever promised to support another one
// (package raftgroup). It is 0 if the node has promised nothing.
func (e *Engine) SupportDuration() (time.Duration, error) {
	d, _, err := readRecord(e.db, supportKey(), decodeSupportDuration)
	return d, err
}

// PutSupportDuration stages the duration of support.
func (b *Batch) PutSupportDuration(d time.Duration) {
	b.set(supportKey(), appendSupportDuration(nil, d))
}

func appendSupportDuration(b []byte, d time.Duration) []byte {
	return codec.AppendUvarints(append(b, recordFormat), uint64(d))
}

func decodeSupportDuration(b []byte) (time.Duration, error) {
	r := newReader(b)
	r.Format(recordFormat)
	d := time.Duration(r.Uvarint())
	if d <= 0 {
		r.Fail("support for %v", d)
	}
	return d, r.Done()
}

// PolicyCopy returns the node's copy of the meta shard's record of users and roles, which is empty if the cluster had none. It
// returns false if the node has never stored a copy.
func (e *Engine) PolicyCopy() ([]byte, bool, error) {
	return readRecord(e.db, policyCopyKey(), decodePolicyCopy)
}

// PutPolicyCopy stages the node's copy. The store's minimum must be cluster version 5 or later.
func (b *Batch) PutPolicyCopy(value []byte) { b.set(policyCopyKey(), appendPolicyCopy(nil, value)) }

// DeletePolicyCopy stages the removal of the node's copy.
func (b *Batch) DeletePolicyCopy() { b.delete(policyCopyKey()) }

func appendPolicyCopy(b, value []byte) []byte { return append(append(b, recordFormat), value...) }

func decodePolicyCopy(b []byte) ([]byte, error) {
	r := newReader(b)
	r.Format(recordFormat)
	value := slices.Clone(r.Rest())
	return value, r.Done()
}

// LimitsCopy returns the node's copy of the meta shard's record of limits. It is empty if the node has stored none.
func (e *Engine) LimitsCopy() ([]byte, error) {
	value, _, err := readRecord(e.db, limitsCopyKey(), decodePolicyCopy)
	return value, err
}

// PutLimitsCopy stages the node's copy, wrapped like that of the policy. The store's minimum must be cluster version 7 or later.
func (b *Batch) PutLimitsCopy(value []byte) { b.set(limitsCopyKey(), appendPolicyCopy(nil, value)) }
