package driver

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

const (
	// unstoredEventsMax bounds the events that wait. Beyond it the oldest are dropped.
	unstoredEventsMax = 1 << 14
	// A node writes partialBatchBurst batches that are not full at once, and then one in each partialBatchInterval. So
	// a few events are stored without delay, and a steady stream of them shares records.
	partialBatchBurst    = 8
	partialBatchInterval = time.Second
	// eventRetryPause follows a batch that could not be stored. The catalog has repeated its commands by then.
	eventRetryPause = 5 * time.Second
)

// EventWriterConfig configures an EventWriter.
type EventWriterConfig[E any] struct {
	Env     env.Env
	Queue   env.Queue
	Catalog *catalog.Catalog
	Ring    *catalog.EventRing[E]
	// MayStore reports whether the cluster's version has the events' records.
	MayStore func() bool
	UnixNow  func() uint64
	Logger   *slog.Logger // nil: none
}

// EventWriter stores a node's events in a ring, one batch at a time. No change waits for it, so the events of a node's
// last moments are lost if it crashes. Its methods never block and are safe for concurrent use.
type EventWriter[E any] struct {
	cfg EventWriterConfig[E]

	// Only steps on the queue use these.
	log            *throttledLog
	partialBatches *rate.Limiter

	mu struct {
		sync.Mutex
		unstored []E  // the oldest first; with the batch that is in flight
		removed  int  // from the front of unstored, since the start
		writing  bool // write is scheduled, or a batch is in flight
		closed   bool
	}
}

// NewEventWriter returns the writer of a node.
func NewEventWriter[E any](cfg EventWriterConfig[E]) *EventWriter[E] {
	require.Fields(cfg, "Logger")
	return &EventWriter[E]{cfg: cfg, log: newThrottledLog(cfg.Logger, cfg.Env),
		partialBatches: rate.NewLimiter(rate.Every(partialBatchInterval), partialBatchBurst)}
}

// Add takes an event that has happened now.
func (w *EventWriter[E]) Add(e E) {
	w.cfg.Ring.Stamp(&e, w.cfg.UnixNow())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.unstored = append(w.mu.unstored, e)
	w.remove(len(w.mu.unstored) - unstoredEventsMax)
	if !w.mu.writing {
		w.mu.writing = true
		w.writeAfter(gatherDelay)
	}
}

// Unstored returns the events that the meta shard may not have yet, the oldest first.
func (w *EventWriter[E]) Unstored() []E {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.mu.unstored)
}

// Close stops the writes.
func (w *EventWriter[E]) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.closed = true
}

// remove removes the oldest events, if count is above 0. The caller holds mu.
func (w *EventWriter[E]) remove(count int) {
	if count > 0 {
		w.mu.unstored, w.mu.removed = w.mu.unstored[count:], w.mu.removed+count
	}
}

func (w *EventWriter[E]) writeAfter(pause time.Duration) {
	w.cfg.Env.AfterFunc(pause, w.cfg.Queue, w.write)
}

// write stores the next batch, or arranges for that.
func (w *EventWriter[E]) write() {
	w.mu.Lock()
	batch := w.cfg.Ring.FirstBatch(w.mu.unstored)
	partial, end := len(batch) == len(w.mu.unstored), w.mu.removed+len(batch)
	if len(batch) == 0 || w.mu.closed {
		w.mu.unstored, w.mu.writing = nil, false
		w.mu.Unlock()
		return
	}
	w.mu.Unlock()

	if !w.cfg.MayStore() {
		w.writeAfter(eventRetryPause)
		return
	}
	if partial {
		if allowed := w.partialBatches.AllowN(time.Unix(0, int64(w.cfg.Env.Now())), 1); !allowed {
			w.writeAfter(partialBatchInterval)
			return
		}
	}
	w.cfg.Ring.Store(w.cfg.Catalog, batch, func(err error) { w.cfg.Queue.Submit(func() { w.written(end, err) }) })
}

// written processes the end of a batch. end is the number of events up to its last one, since the start.
func (w *EventWriter[E]) written(end int, err error) {
	if err != nil {
		w.log.warn("failed to store events; retrying", "err", err)
		w.writeAfter(eventRetryPause)
		return
	}
	w.mu.Lock()
	w.remove(end - w.mu.removed)
	w.mu.Unlock()
	w.write()
}
