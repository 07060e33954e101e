package catalog

// The URLs of a node's port for etcd's clients have a record of their own, of cluster version 5. Clients
// decode the nodes' records, and would refuse one with a new field.
//
// The record counts only for the incarnation that wrote it. So a node that starts without such a port writes nothing.

import (
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// EtcdURLsRecord has the URLs that one start of a node advertises to etcd's clients.
type EtcdURLsRecord struct {
	Node        shard.NodeID
	Incarnation uint64
	URLs        []string
}

const (
	etcdURLsPrefix = string(rune(shard.SystemKeyspace)) + "etcd-urls/"
	etcdURLsFormat = 1
)

func etcdURLsKey(id shard.NodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte(etcdURLsPrefix), uint64(id))
}

func etcdURLsSpan() shard.Span {
	end := []byte(etcdURLsPrefix)
	end[len(end)-1]++
	return shard.Span{Start: []byte(etcdURLsPrefix), End: end}
}

func appendEtcdURLsRecord(b []byte, record *EtcdURLsRecord) []byte {
	b = codec.AppendUvarints(append(b, etcdURLsFormat), uint64(record.Node), record.Incarnation, uint64(len(record.URLs)))
	for _, url := range record.URLs {
		b = codec.AppendBytes(b, url)
	}
	return b
}

func decodeEtcdURLsRecord(b []byte) (EtcdURLsRecord, error) {
	r := codec.NewReader(b)
	r.Format(etcdURLsFormat)
	record := EtcdURLsRecord{Node: shard.NodeID(r.Uvarint()), Incarnation: r.Uvarint()}
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		record.URLs = append(record.URLs, string(r.Bytes()))
	}
	return record, r.Done()
}

// RecordEtcdURLs writes the record, unless there is one of the same or a later incarnation.
func (c *Catalog) RecordEtcdURLs(record EtcdURLsRecord, done func(error)) {
	r := &request{c: c, what: fmt.Sprintf("recording the URLs of node %d", record.Node), end: done}
	r.change(etcdURLsKey(record.Node), func(old []byte) ([]byte, error) {
		if old != nil {
			if recorded, err := decodeEtcdURLsRecord(old); err != nil || recorded.Incarnation >= record.Incarnation {
				return nil, err
			}
		}
		return appendEtcdURLsRecord(nil, &record), nil
	}, func([]byte) { done(nil) })
}

// ListEtcdURLs returns the URLs of each node that is part of the cluster, and has recorded some since it last registered.
func (c *Catalog) ListEtcdURLs(done func(map[shard.NodeID][]string, error)) {
	c.ListNodes(func(nodes []router.NodeRecord, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		decode := func(r shard.Row) (EtcdURLsRecord, error) { return decodeEtcdURLsRecord(r.Value) }
		list(c, "listing the URLs of nodes", etcdURLsSpan(), decode, func(records []EtcdURLsRecord, err error) { done(currentEtcdURLs(nodes, records), err) })
	})
}

// currentEtcdURLs takes records that were read after the nodes, and so may be of later incarnations.
func currentEtcdURLs(nodes []router.NodeRecord, records []EtcdURLsRecord) map[shard.NodeID][]string {
	incarnations := map[shard.NodeID]uint64{}
	for _, n := range nodes {
		if n.State != shard.Removed {
			incarnations[n.ID] = n.Incarnation
		}
	}
	urls := map[shard.NodeID][]string{}
	for _, record := range records {
		if registered, member := incarnations[record.Node]; member && record.Incarnation >= registered {
			urls[record.Node] = record.URLs
		}
	}
	return urls
}
