package audit

import "time"

// writer is the goroutine that writes a Log's batches.
type writer struct {
	*Log
	out     output
	failing bool // the last write has failed
}

// occasion is the reason for a write.
type occasion int

const (
	newLines occasion = iota
	tick
	closing
)

func (w *writer) run() {
	defer close(w.closed)
	defer w.out.close()
	ticker := time.NewTicker(omissionsEvery)
	defer ticker.Stop()
	for {
		select {
		case <-w.wake:
			w.write(newLines)
		case <-ticker.C:
			w.write(tick)
		case <-w.closing:
			w.write(closing)
			return
		}
	}
}

// write writes the lines that wait, after one that counts the omitted events if that is due.
func (w *writer) write(why occasion) {
	b, gap := w.take(why)
	defer close(b.done)
	lines := b.lines
	if gap.total() > 0 {
		lines = append(w.encode(line{Kind: omission, tally: gap}), lines...)
	}
	if len(lines) == 0 {
		return
	}
	err := w.out.append(lines)
	if err == nil && len(b.changes) > 0 {
		err = w.out.sync()
	}
	if err != nil {
		w.failed(b, gap, err)
		return
	}
	w.metrics.written.Add(uint64(b.size()))
	if w.failing {
		w.failing = false
		w.logger.Info("resumed writing the audit log")
	}
}

// take takes the lines that wait, and the counts of omitted events if they are due. Omitted compactions wait for the next recorded
// one. Otherwise each would have a line after all.
func (w *writer) take(why occasion) (b *batch, gap tally) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b, w.waiting = w.waiting, newBatch()
	w.ended = why == closing
	if w.ended || w.failing || b.counts.Compactions > 0 || why == tick && w.omitted.Refusals+w.omitted.Changes > 0 {
		gap, w.omitted = w.omitted, tally{}
	}
	return b, gap
}

func (w *writer) failed(b *batch, gap tally, err error) {
	if !w.failing {
		w.failing = true
		w.logger.Error("cannot write the audit log; until it recovers, changes are logged here and rejections are only counted", "err", err)
	}
	for _, change := range b.changes {
		w.logChange(change, err)
	}
	w.metrics.lost.Add(uint64(b.size()))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.omitted.add(gap)
	w.omitted.add(b.counts)
}
