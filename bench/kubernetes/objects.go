package kubernetes

// A slot is a sequence of writes, one in each interval, which are numbered from 1. The number decides all about a write: its
// key, its value, and whether it creates, updates or deletes.
//
//	          1       2       3       4       5
//	leases    create  update  update  update  update    one key
//	pods      create  update  update  delete  create    a new key for each create
//	events    create  create  create  create  create    a new key for each create
//	nodes     create  update  update  update  update    one key, in every 30th interval
//
// A value begins with a stamp that names its write. So a watch needs only the last number of each slot to know what must
// come next, and memory does not grow with the writes or with the standing pods.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// LeaseBytes is the size of a node's lease.
	LeaseBytes = 570
	eventBytes = 700
	// writesPerPod are its creation, its binding to a node, its status, and its deletion.
	writesPerPod = 4
	// nodesPerPodSlot makes each node start a pod in every 20th interval. There are as many events as writes of pods.
	nodesPerPodSlot  = 5
	podsPerNamespace = 1000
	// intervalsPerStatus makes a node report its status every five minutes.
	intervalsPerStatus = 30
)

// resource is a type of Kubernetes' objects.
type resource int

const (
	leases resource = iota
	pods
	events
	nodeObjects
	resourceCount
	// quiet stands for each of the resources that nobody writes. Their collections have no slots.
	quiet
)

func (r resource) String() string {
	return [...]string{leases: "leases", pods: "pods", events: "events", nodeObjects: "nodes", quiet: "quiet"}[r]
}

// isPerNode reports whether the resource has one key for each node.
func (r resource) isPerNode() bool { return r == leases || r == nodeObjects }

// slots returns the number of slots that are written for a number of nodes.
func (r resource) slots(nodes int) int {
	if r.isPerNode() {
		return nodes
	}
	return (nodes + nodesPerPodSlot - 1) / nodesPerPodSlot
}

// action is what a write does to its key.
type action int

const (
	create action = iota
	update
	remove
)

// action returns what the write with a number does.
func (r resource) action(number uint32) action {
	switch {
	case r == events, number == 1, r == pods && number%writesPerPod == 1:
		return create
	case r == pods && number%writesPerPod == 0:
		return remove
	}
	return update
}

// write names a write of a collection.
type write struct {
	slot   uint32
	number uint32
}

func (w write) previous() write { return write{w.slot, w.number - 1} }

// position is the last write of a slot.
type position struct {
	number   uint32 // 0: there was none
	revision int64
}

// slot is what the writers know of a slot.
type slot struct {
	mu sync.Mutex // held during a write
	position
	// undetermined says that the next write was sent, and may have taken effect.
	undetermined bool
	// removedAt is when the last delete was sent, by the run's clock. A delete has no value that could say it.
	removedAt atomic.Int64
}

// keyRange has the keys from start to end, without end.
type keyRange struct{ start, end []byte }

// prefixRange returns the range of a prefix that ends with a slash.
func prefixRange(prefix string) keyRange {
	return keyRange{[]byte(prefix), []byte(prefix[:len(prefix)-1] + string('/'+1))}
}

// collection has the objects of a resource.
type collection struct {
	resource
	keyRange
	valueBytes int
	// New pods and events get one of spread places, between the standing pods. So they fall into all shards.
	spread uint64
	runID  uint32 // keeps their names apart from those that an earlier run has left
	slots  []slot // grows only between steps
	// others is the number of keys that belong to no slot: standing pods, and what an earlier run has left. It is unknown for events,
	// which expire.
	others int64
}

// appendPlace appends the key of the standing pod, lease or node with an index. Keys have the order of their indexes.
func (c *collection) appendPlace(b []byte, index uint64) []byte {
	b = append(b, c.start...)
	if c.resource == leases {
		return fmt.Appendf(b, "kube-node-lease/node-%07d", index)
	}
	if c.resource == nodeObjects {
		return fmt.Appendf(b, "node-%07d", index)
	}
	return fmt.Appendf(b, "namespace-%07d/pod-%03d", index/podsPerNamespace, index%podsPerNamespace)
}

func (c *collection) appendKey(b []byte, w write) []byte {
	if c.isPerNode() {
		return c.appendPlace(b, uint64(w.slot))
	}
	created := w
	if c.resource == pods {
		created.number -= (w.number - 1) % writesPerPod
	}
	return fmt.Appendf(c.appendPlace(b, mix(created.seed())%c.spread), "-%08x-%x-%x", c.runID, created.slot, created.number)
}

// A stamp is the slot, the number, and the time at which the write was sent.
const stampBytes = 4 + 4 + 8

func (w write) seed() uint64 { return uint64(w.slot)<<32 | uint64(w.number) }

func (c *collection) content(w write) []byte {
	return Content(w.seed()^uint64(c.resource)<<62, c.valueBytes-stampBytes)
}

func (c *collection) appendValue(b []byte, w write, sentAt time.Duration) []byte {
	b = binary.BigEndian.AppendUint64(b, w.seed())
	b = binary.BigEndian.AppendUint64(b, uint64(sentAt))
	return append(b, c.content(w)...)
}

// identify returns the write that has put a value, and when it was sent. ok is false if no write has such a value.
func (c *collection) identify(value []byte) (w write, sentAt time.Duration, ok bool) {
	if len(value) != c.valueBytes {
		return write{}, 0, false
	}
	w = write{binary.BigEndian.Uint32(value), binary.BigEndian.Uint32(value[4:])}
	ok = w.number > 0 && uint64(w.slot) < uint64(len(c.slots)) && bytes.Equal(value[stampBytes:], c.content(w))
	return w, time.Duration(binary.BigEndian.Uint64(value[8:])), ok
}

// countBounds returns how many keys the slots of leases, pods or nodes can have. No write may be under way.
func (c *collection) countBounds() (least, most int64) {
	for i := range c.slots {
		s := &c.slots[i]
		exists := s.number > 0 && c.action(s.number) != remove
		mayChange := s.undetermined && c.action(s.number+1) != update
		if exists && !mayChange {
			least++
		}
		if exists || mayChange {
			most++
		}
	}
	return least, most
}
