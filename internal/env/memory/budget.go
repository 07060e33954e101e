package memory

const mib = 1 << 20

// Budget has the bound of each consumer, in bytes.
type Budget struct {
	// Pebble is for its block cache and all memtables. Without cgo they lie on Go's heap; with it they come from malloc.
	Pebble     int64
	Memtable   int64 // each; a part of Pebble
	EntryCache int64 // recent entries of raft logs
	Journal    int64 // the journals of all workers; a part of EntryCache
	RowCache   int64 // values that gets have read
	CountIndex int64 // the indexes that count keys
	WriteLog   int64 // the keys of the last writes, for watches that resume

	Calls   int64 // of etcd's API, with their unsent responses
	Watches int64 // of etcd's API, with their unread events

	Subscriptions int64 // that leaders hold for the watches of all nodes and native clients

	Strangers int64 // connections that have not authenticated; each of: the etcd port, and the other ports

	Writes    int64 // that leaders have admitted and not answered
	RaftQueue int64 // each of: proposals, received messages, and the messages that wait for one node
}

// Divide returns the budget of a node with a --memory of so many bytes.
//
// The upper bounds of queues keep them from adding latency under overload. The lower bounds hold a few of the largest requests,
// and let a connection list 10,000 objects of 10 KiB. Watches consist of pointers, so Go's collector needs as much
// again for garbage. A third of a large --memory is what then fits beside full caches.
func Divide(bytes int64) Budget {
	return Budget{
		Pebble:     bytes / 4 * 3,
		Memtable:   min(bytes/8, 128*mib), // four of them fit into the least reserve of a disk in package placement
		EntryCache: bytes / 16,
		Journal:    min(bytes/64*3, 48*mib), // well below a memtable, so most of it is never flushed
		RowCache:   bytes / 16,
		CountIndex: bytes / 32,
		WriteLog:   min(bytes/128, 32*mib),
		Calls:      max(bytes/2, 256*mib),
		Watches:    max(min(bytes/2, 256*mib), bytes/3, 128*mib),
		Strangers:  min(max(bytes, 48*mib), 2000*mib),
		Writes:     min(max(bytes/4, 64*mib), 128*mib),
		RaftQueue:  min(max(bytes/8, 32*mib), 64*mib),

		// One client may have half. That holds all watches of a node with the same --memory, because a subscription
		// counts four times as much in Watches.
		Subscriptions: max(bytes/4, 256*mib),
	}
}

// Caches returns what the caches and memtables take together.
func (b Budget) Caches() int64 { return b.Pebble + b.EntryCache + b.RowCache + b.CountIndex }
