package output

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"time"
)

const (
	// lineWait is far below an election timeout, because raft's workers log too.
	lineWait        = 50 * time.Millisecond
	flushWait       = 2 * time.Second
	backlogBytesMax = 1 << 20
)

var errBacklogFull = errors.New("the log's reader is too far behind")

// LogWriter keeps a log whose reader hangs from blocking the process. It is safe for concurrent use.
//
// Usually Write returns when its line is written, so a crash loses no line. If that takes longer than lineWait, the
// following lines join a backlog without waiting, until the target has taken them all.
type LogWriter struct {
	target io.Writer

	mu      sync.Mutex
	backlog [][]byte      // its first line is being written
	bytes   int           // of the backlog
	drained chan struct{} // closed when the backlog becomes empty; nil before the first line
}

// NewLogWriter returns a writer to target. The caller calls Flush before the process exits.
func NewLogWriter(target io.Writer) *LogWriter { return &LogWriter{target: target} }

// Write writes one line. It fails only if the backlog is full.
func (w *LogWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	if w.bytes >= backlogBytesMax {
		w.mu.Unlock()
		return 0, errBacklogFull
	}
	w.backlog = append(w.backlog, bytes.Clone(line))
	w.bytes += len(line)
	first := len(w.backlog) == 1
	if first {
		w.drained = make(chan struct{})
		go w.drain()
	}
	w.mu.Unlock()
	if first {
		w.wait(lineWait)
	}
	return len(line), nil
}

func (w *LogWriter) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.backlog) > 0 {
		line := w.backlog[0]
		w.mu.Unlock()
		_, _ = w.target.Write(line) // there is no other log for the error
		w.mu.Lock()
		w.backlog = w.backlog[1:]
		w.bytes -= len(line)
	}
	close(w.drained)
}

// Flush waits until the backlog is written, for at most two seconds.
func (w *LogWriter) Flush() { w.wait(flushWait) }

func (w *LogWriter) wait(limit time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(limit):
	}
}
