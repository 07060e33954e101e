package audit

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// patience bounds how long a change waits for its line to be durable, and Close for the last ones.
	patience = 2 * time.Second
	// omissionsEvery is how often a line counts the omitted events, if there are any.
	omissionsEvery = 5 * time.Second
	// waitingMax bounds the lines that wait for a slow disk. Refusals may take half of it.
	waitingMax = 4 * refusalsBurst
)

var errBehind = errors.New("its disk does not answer")

// Log is a node's audit log. One goroutine writes the file, so a disk that hangs holds no call for long. It is safe for concurrent
// use. A nil *Log records nothing.
type Log struct {
	node    atomic.Uint64
	logger  *slog.Logger
	metrics counters

	inNodeLog     bool // it has no file and no writer
	loggedChanges atomic.Uint64

	wake    chan struct{} // has an element while the writer has work
	closing chan struct{}
	closed  chan struct{} // the writer has ended

	mu      sync.Mutex
	limiter *limiter
	waiting *batch
	omitted tally // since the last line that counted them
	ended   bool  // no batch is written any more
}

// batch is lines that are written together.
type batch struct {
	lines   []byte
	counts  tally
	changes []string      // the lines of changes, again
	done    chan struct{} // closed after the write
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

func (b *batch) size() int { return b.counts.total() }

// output is where the lines go.
type output interface {
	append(lines []byte) error
	sync() error
	close()
}

// Open opens or creates the file of a log. Later failures to write it go to logger.
func Open(path string, logger *slog.Logger) (*Log, error) {
	var out output
	var err error
	if inherited := standardStream(path); inherited != nil {
		out, err = openStream(inherited)
	} else {
		out, err = openFile(path, fileBytesMax)
	}
	if err != nil {
		return nil, err
	}
	return start(out, logger), nil
}

func start(out output, logger *slog.Logger) *Log {
	l := &Log{
		logger: logger, limiter: newLimiter(), waiting: newBatch(),
		wake: make(chan struct{}, 1), closing: make(chan struct{}), closed: make(chan struct{}),
	}
	go (&writer{Log: l, out: out}).run()
	return l
}

// SetNode names the node in all later lines. A node has no ID before it has a cluster.
func (l *Log) SetNode(id shard.NodeID) {
	if l != nil {
		l.node.Store(uint64(id))
	}
}

// Record records an event of the call with the context ctx, which may have ended. It keeps nothing of e. For a Change it returns when
// the line is durable, or after two seconds. For other kinds it does not block.
func (l *Log) Record(ctx context.Context, e Event) {
	if l == nil {
		return
	}
	e.takePeer(ctx)
	if l.inNodeLog {
		l.recordInNodeLog(ctx, &e)
		return
	}
	if e.Kind != Change && !l.admit(&e) {
		return
	}
	encoded := l.encode(e.line())
	switch written := l.enqueue(e.Kind, encoded); {
	case e.Kind != Change:
	case written == nil:
		l.logChange(string(encoded), errBehind)
	default:
		select {
		case <-written:
		case <-time.After(patience):
			l.logChange(string(encoded), errBehind) // the process may end before the disk answers
		}
	}
}

func (l *Log) encode(content line) []byte {
	return content.encode(shard.NodeID(l.node.Load()), time.Now())
}

// admit reports whether an event that is no Change is within its limits. It counts the other refusals and compactions.
func (l *Log) admit(e *Event) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if allowed := l.limiter.allows(e, time.Now()); allowed || e.Kind == Routine {
		return allowed
	}
	l.omitted.count(e.Kind)
	l.metrics.omitted.Add(1)
	return false
}

// enqueue passes a line to the writer, and returns a channel that is closed after its write. It returns nil if the line is lost.
func (l *Log) enqueue(kind Kind, encoded []byte) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.waiting
	if l.ended || b.size() >= waitingMax || kind != Change && b.size() >= waitingMax/2 {
		l.omitted.count(kind)
		l.metrics.lost.Add(1)
		return nil
	}
	b.lines = append(b.lines, encoded...)
	b.counts.count(kind)
	if kind == Change {
		b.changes = append(b.changes, string(encoded))
	}
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return b.done
}

func (l *Log) logChange(encoded string, err error) {
	l.logger.Error("failed to record a change in the audit log", "err", err, "event", strings.TrimSpace(encoded))
}

// Close writes what waits, and closes the file.
func (l *Log) Close() {
	if l == nil || l.inNodeLog {
		return
	}
	close(l.closing)
	select {
	case <-l.closed:
	case <-time.After(patience):
		l.logger.Error("timed out closing the audit log", "err", errBehind)
	}
}
