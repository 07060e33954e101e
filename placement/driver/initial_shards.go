package driver

import (
	"bytes"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
)

// initialNodesWait is how long the shards of a new cluster wait for other nodes before they are split,
// if there are not enough nodes for all replicas. A child gets its replicas from the split itself. If
// nodes join later, each child needs a snapshot for each of them.
const initialNodesWait = 5 * time.Second

// initialShards is what the driver knows of the shards that a new cluster was asked for. A cluster of
// thousands begins with a few dozen, and placement splits them when they are replicated.
type initialShards struct {
	read   bool     // the record has been read
	wanted int      // user shards; 0: the cluster has them
	keys   [][]byte // at which they start, in order, without the first
	ending bool     // the record is being removed
}

// readInitialShards reads how many shards the cluster was asked for, once in a term: no later record
// appears.
func (d *Driver) readInitialShards(run uint64, done func(error)) {
	d.submit(run, func() {
		if d.initial.read {
			done(nil)
			return
		}
		d.records.InitialShards(func(users int, err error) {
			d.submit(run, func() {
				if err == nil {
					d.initial = initialShards{read: true, wanted: users}
					if users > 0 {
						d.initial.keys = catalog.InitialKeys(users)
					}
				}
				done(err)
			})
		})
	})
}

// assignInitialKeys sets the keys at which each shard is still to be split. When a shard starts at each
// of them, it removes the record.
func (d *Driver) assignInitialKeys() {
	if d.initial.wanted == 0 {
		return
	}
	keys := d.initial.keys
	started := 0
	for _, s := range d.shards.sorted {
		span := s.Descriptor.Span
		first, found := slices.BinarySearchFunc(keys, span.Start, bytes.Compare)
		if found {
			started++
			first++
		}
		end, _ := slices.BinarySearchFunc(keys, span.End, bytes.Compare)
		s.InitialKeys = keys[first:max(first, end)]
	}
	if started == len(keys) && !d.initial.ending {
		d.endInitialShards()
	}
}

func (d *Driver) endInitialShards() {
	d.initial.ending = true
	run := d.leadership.run
	d.records.EndInitialShards(func(err error) {
		d.submit(run, func() {
			d.initial.ending = false
			if err != nil {
				d.log.warn("failed to record that the initial splits are complete; retrying", "err", err)
				return
			}
			d.initial.wanted, d.initial.keys = 0, nil
			for _, s := range d.shards.sorted { // a parent's last split may have ended since they were assigned
				s.InitialKeys = nil
			}
		})
	})
}

// awaitsInitialNodes reports whether the initial splits wait for other nodes.
func (d *Driver) awaitsInitialNodes(now time.Duration) bool {
	return d.initial.wanted > 0 && now < d.nodes.joinedAt+initialNodesWait
}
