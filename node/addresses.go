package node

import (
	"maps"
	"sync"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// AddressBook has the last known address of each node of the cluster. Of two addresses of a node,
// that of the higher incarnation wins, whoever reports it. So a node that moved is found by all as
// soon as it has reached one, and old reports do no harm. Changes are written to the store without
// a sync: a lost address is learned again from any peer. It is safe for concurrent use.
type AddressBook struct {
	engine *storage.Engine

	// writing is held while a change is made and committed, so the store sees changes in the same
	// order as the book. It is taken before mu. Readers need mu alone and never wait for a commit.
	writing  sync.Mutex
	onChange func(map[shard.NodeID]string) // may be nil
	mu       sync.RWMutex
	byNode   map[shard.NodeID]storage.NodeAddress
	version  uint64 // grows with every change
}

// OpenAddressBook reads the address book of a store.
func OpenAddressBook(e *storage.Engine) (*AddressBook, error) {
	known, err := e.AddressBook()
	if err != nil {
		return nil, err
	}
	return &AddressBook{engine: e, byNode: known}, nil
}

// OnChange calls f with all addresses, now and after every change. Calls come one at a time.
func (a *AddressBook) OnChange(f func(map[shard.NodeID]string)) {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.onChange = f
	f(a.Addresses())
}

// Lookup returns the address of a node, or "" if it is unknown.
func (a *AddressBook) Lookup(n shard.NodeID) string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.byNode[n].Address
}

// Version returns a number that grows with every change.
func (a *AddressBook) Version() uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.version
}

// Nodes returns the IDs of all nodes in ascending order.
func (a *AddressBook) Nodes() []shard.NodeID {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return sortedNodes(a.byNode)
}

// All returns a copy of the book.
func (a *AddressBook) All() map[shard.NodeID]storage.NodeAddress {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return maps.Clone(a.byNode)
}

// Addresses returns the address of each node.
func (a *AddressBook) Addresses() map[shard.NodeID]string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	out := make(map[shard.NodeID]string, len(a.byNode))
	for n, known := range a.byNode { //order-free: each address is an entry of its own
		out[n] = known.Address
	}
	return out
}

// Learn stores the addresses that are newer than the known ones, and reports whether there were
// any.
func (a *AddressBook) Learn(addresses map[shard.NodeID]storage.NodeAddress) (changed bool, err error) {
	return a.change(func() map[shard.NodeID]storage.NodeAddress {
		learned := map[shard.NodeID]storage.NodeAddress{}
		for n, reported := range addresses { //order-free: each address is compared by itself
			known, ok := a.byNode[n]
			if n != 0 && reported.Address != "" && (!ok || reported.Incarnation > known.Incarnation) {
				learned[n] = reported
			}
		}
		return learned
	})
}

// Forget removes nodes that left the cluster.
func (a *AddressBook) Forget(removed []shard.NodeID) error {
	_, err := a.change(func() map[shard.NodeID]storage.NodeAddress {
		known := map[shard.NodeID]storage.NodeAddress{}
		for _, n := range removed {
			if _, ok := a.byNode[n]; ok {
				known[n] = storage.NodeAddress{}
			}
		}
		return known
	})
	return err
}

// change applies the result of differs, in which an empty address removes a node. differs is
// called under mu.
func (a *AddressBook) change(differs func() map[shard.NodeID]storage.NodeAddress) (changed bool, err error) {
	diff := func() map[shard.NodeID]storage.NodeAddress {
		a.mu.RLock()
		defer a.mu.RUnlock()
		return differs()
	}
	if len(diff()) == 0 { // the common case, without a lock on writing
		return false, nil
	}
	a.writing.Lock()
	defer a.writing.Unlock()
	changes := diff() // another caller may have made the change
	if len(changes) == 0 {
		return false, nil
	}
	b := a.engine.NewBatch()
	a.mu.Lock()
	a.version++
	for n, address := range changes { //order-free: each address is a record of its own
		b.PutAddress(n, address)
		if a.byNode[n] = address; address.Address == "" {
			delete(a.byNode, n)
		}
	}
	a.mu.Unlock()
	if a.onChange != nil {
		a.onChange(a.Addresses())
	}
	return true, a.engine.Commit(b)
}
