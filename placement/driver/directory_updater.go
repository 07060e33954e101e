package driver

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// gatherDelay is how long the updater waits for more events after the first one. A shard that
	// is up-replicated changes several times in a row.
	gatherDelay = 50 * time.Millisecond
	// updatesMax bounds the updates in flight.
	updatesMax = 16
	// readDirectoryMin is the number of unknown records from which on the whole directory is
	// read, instead of each record alone.
	readDirectoryMin = 16
	// rowsPerRead is about how many rows of the whole directory cost as much as to read one alone.
	rowsPerRead = 32
	// lastValuesMax bounds the remembered values of records.
	lastValuesMax = 1 << 16
	// After a failure nothing is sent to the meta shard for a time that doubles each time.
	directoryBackoffMin = 100 * time.Millisecond
	directoryBackoffMax = 5 * time.Second
)

// Directory is the directory in the meta shard. A catalog.Catalog implements it.
type Directory interface {
	UpdateDirectory(e router.DirectoryRecord, known []byte, done func(value []byte, err error))
	ListDirectory(done func([]catalog.DirectoryRow, error))
}

// DirectoryUpdaterConfig configures a DirectoryUpdater.
type DirectoryUpdaterConfig struct {
	Node      shard.NodeID
	Env       env.Env
	Directory Directory
	Logger    *slog.Logger // nil: none
}

// DirectoryUpdater writes the descriptors and terms of the shards that this node leads to the
// directory. It keeps only the newest descriptor of each changed shard. So its memory is bounded
// by the number of shards on the node, however long the meta shard is unavailable. Its methods
// never block and are safe for concurrent use.
type DirectoryUpdater struct {
	node      shard.NodeID
	env       env.Env
	queue     env.Queue
	directory Directory
	log       *throttledLog

	mu struct {
		sync.Mutex
		inbox     []replicaEvent // since the last gather, one per shard
		index     map[shard.ID]int
		gathering bool // gather is scheduled
		closed    bool
	}

	// Only steps on queue use the fields below.

	pending map[shard.ID]*recordUpdate
	ready   []*recordUpdate // of pending, in the order in which they became ready
	// lastValues has the values of records as they were last read or written, which saves a read.
	lastValues map[shard.ID][]byte
	inFlight   int  // updates
	rows       int  // of the directory when it was last read
	listing    bool // the whole directory is being read
	failures   int  // in a row
	inBackoff  bool
}

// replicaEvent is the last event of a shard's replica on this node.
type replicaEvent struct {
	descriptor shard.Descriptor
	leading    bool
	term       uint64
}

// recordUpdate is a change of a shard's record that has yet to be written.
type recordUpdate struct {
	record     router.DirectoryRecord
	superseded bool // another node leads the shard now
	queued     bool // in ready
	inFlight   bool
	changed    bool // record changed while the update was in flight
}

// NewDirectoryUpdater returns an updater for the replicas on a node.
func NewDirectoryUpdater(cfg DirectoryUpdaterConfig) *DirectoryUpdater {
	u := &DirectoryUpdater{
		node:       cfg.Node,
		env:        cfg.Env,
		queue:      cfg.Env.NewQueue("directory updater"),
		directory:  cfg.Directory,
		log:        newThrottledLog(cfg.Logger, cfg.Env),
		pending:    map[shard.ID]*recordUpdate{},
		lastValues: map[shard.ID][]byte{},
	}
	u.mu.index = map[shard.ID]int{}
	return u
}

// DescriptorChanged takes a replica's event: a descriptor that it has applied, or a change of its
// leadership. The updater keeps the descriptor. The events of one shard must arrive in order.
func (u *DirectoryUpdater) DescriptorChanged(d shard.Descriptor, leading bool, term uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.mu.closed {
		return
	}
	event := replicaEvent{descriptor: d, leading: leading, term: term}
	if i, ok := u.mu.index[d.ID]; ok {
		u.mu.inbox[i] = event
	} else {
		u.mu.index[d.ID] = len(u.mu.inbox)
		u.mu.inbox = append(u.mu.inbox, event)
	}
	if !u.mu.gathering {
		u.mu.gathering = true
		u.env.AfterFunc(gatherDelay, u.queue, u.gather)
	}
}

// Close stops updates. What is not written yet is left to the next leader, or the next start.
func (u *DirectoryUpdater) Close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.closed, u.mu.inbox, u.mu.index = true, nil, map[shard.ID]int{}
}

// gather turns events into updates.
func (u *DirectoryUpdater) gather() {
	u.mu.Lock()
	inbox := u.mu.inbox
	u.mu.inbox, u.mu.gathering = nil, false
	clear(u.mu.index)
	u.mu.Unlock()

	for i := range inbox {
		u.accept(&inbox[i])
	}
	u.startUpdates()
}

// accept turns one event into an update. Followers write nothing: their leader reports the same,
// and earlier.
func (u *DirectoryUpdater) accept(event *replicaEvent) {
	id := event.descriptor.ID
	update := u.pending[id]
	replica, member := event.descriptor.ReplicaOn(u.node)
	if !event.leading || !member {
		delete(u.lastValues, id)
		if update != nil {
			update.superseded, update.changed = true, false
		}
		return
	}
	if update == nil {
		update = &recordUpdate{}
		u.pending[id] = update
	}
	update.superseded = false
	update.changed = update.inFlight
	update.record = router.DirectoryRecord{Descriptor: event.descriptor, Leader: shard.LeaderHint{Replica: replica.ID, Node: u.node, Term: event.term}}
	u.enqueue(update)
}

func (u *DirectoryUpdater) enqueue(update *recordUpdate) {
	if !update.queued && !update.inFlight {
		update.queued = true
		u.ready = append(u.ready, update)
	}
}

// startUpdates starts updates until updatesMax are in flight. If many records are unknown, as
// after a restart, it reads the whole directory first. Most records are then up to date and need
// no command of their own.
func (u *DirectoryUpdater) startUpdates() {
	if u.isClosed() || u.listing || u.inBackoff {
		return
	}
	if u.countUnknown() >= readDirectoryMin && len(u.ready) >= u.rows/rowsPerRead {
		u.readDirectory()
		return
	}
	for len(u.ready) > 0 && u.inFlight < updatesMax {
		update := u.ready[0]
		u.ready = u.ready[1:]
		update.queued = false
		if update.superseded {
			delete(u.pending, update.record.Descriptor.ID)
			continue
		}
		u.send(update)
	}
}

func (u *DirectoryUpdater) isClosed() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.closed
}

// countUnknown returns the number of records without a last value among the first that are ready.
func (u *DirectoryUpdater) countUnknown() (n int) {
	for _, update := range u.ready[:min(len(u.ready), 2*readDirectoryMin)] {
		if _, ok := u.lastValues[update.record.Descriptor.ID]; !ok && !update.superseded {
			n++
		}
	}
	return n
}

// readDirectory reads the last values of all records that are ready.
func (u *DirectoryUpdater) readDirectory() {
	u.listing = true
	u.directory.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
		u.queue.Submit(func() {
			u.listing = false
			if err != nil && !errors.Is(err, shard.ErrMalformed) {
				u.backOff("reading the directory", err)
				return
			}
			// If one record does not decode, the others must still be written. All values are
			// nil then, and each record is read alone.
			u.limitLastValues()
			for _, update := range u.ready {
				id := update.record.Descriptor.ID
				if _, ok := u.lastValues[id]; !ok {
					u.lastValues[id] = nil
				}
			}
			for i := range rows {
				if update := u.pending[rows[i].Descriptor.ID]; update != nil && update.queued {
					u.lastValues[rows[i].Descriptor.ID] = rows[i].Value
				}
			}
			u.failures, u.rows = 0, len(rows)
			u.startUpdates()
		})
	})
}

// send writes one record, unless the directory is up to date.
func (u *DirectoryUpdater) send(update *recordUpdate) {
	id := update.record.Descriptor.ID
	known := u.lastValues[id]
	if known != nil && catalog.UpToDate(known, update.record) {
		delete(u.pending, id)
		return
	}
	update.inFlight = true
	u.inFlight++
	u.directory.UpdateDirectory(update.record, known, func(value []byte, err error) {
		u.queue.Submit(func() { u.sent(update, value, err) })
	})
}

// sent processes the end of an update. value is the value that the record has then.
func (u *DirectoryUpdater) sent(update *recordUpdate, value []byte, err error) {
	id := update.record.Descriptor.ID
	u.inFlight--
	update.inFlight = false
	changed := update.changed
	update.changed = false
	var invalid *shard.InvalidError
	switch {
	case errors.Is(err, shard.ErrMalformed) || errors.As(err, &invalid):
		// Repeating it would not help. The shard's next event leads to another attempt.
		delete(u.lastValues, id)
		delete(u.pending, id)
		u.log.warn("cannot update a record in the shard directory", "shard", id, "err", err)
	case errors.Is(err, catalog.ErrAbsorbed): // a late update; the shard has no later descriptor
		delete(u.lastValues, id)
		delete(u.pending, id)
	case errors.Is(err, catalog.ErrGivenUp):
		// The refusal is final, and placement removes the shard. Only a newer descriptor is worth another attempt.
		delete(u.lastValues, id)
		if changed {
			u.enqueue(update)
		} else {
			delete(u.pending, id)
		}
		u.log.warn("a recovery abandoned a shard that this node leads; not adding it to the shard directory", "shard", id)
	case err != nil:
		delete(u.lastValues, id)
		u.enqueue(update)
		u.backOff("writing to the directory", err)
		return
	case update.superseded:
		delete(u.pending, id)
	case changed:
		u.setLastValue(id, value)
		u.enqueue(update)
	default:
		u.setLastValue(id, value)
		delete(u.pending, id)
	}
	u.failures = 0
	u.startUpdates()
}

func (u *DirectoryUpdater) setLastValue(id shard.ID, value []byte) {
	u.limitLastValues()
	u.lastValues[id] = value
}

func (u *DirectoryUpdater) limitLastValues() {
	if len(u.lastValues) >= lastValuesMax {
		clear(u.lastValues)
	}
}

// backOff pauses all updates: what failed for one record would fail for the others.
func (u *DirectoryUpdater) backOff(doing string, err error) {
	u.log.warn("failed to update the shard directory; retrying after a backoff", "doing", doing, "waiting", len(u.pending), "err", err)
	if u.inBackoff {
		return
	}
	u.failures++
	d := retry.Backoff{Min: directoryBackoffMin, Max: directoryBackoffMax}.Pause(u.failures - 1)
	u.inBackoff = true
	u.env.AfterFunc(retry.Jitter(d, u.env.Uint64()), u.queue, func() {
		u.inBackoff = false
		u.startUpdates()
	})
}
