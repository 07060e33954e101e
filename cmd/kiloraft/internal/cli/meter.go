package cli

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// redrawInterval is also how long the first phase stays unseen.
const redrawInterval = 200 * time.Millisecond

// Meter shows the progress of work that has phases. It draws by the clock and not for each report, so that work which
// stands still is seen to do so. It is safe for concurrent use.
type Meter struct {
	cc      *Context
	stopped chan struct{}
	drawing sync.WaitGroup

	mu       sync.Mutex
	progress *output.Progress // of the phase
	last     output.ProgressUpdate
}

// StartMeter returns a meter in its first phase. The caller stops it before it prints a result.
func (cc *Context) StartMeter(phase string) *Meter {
	m := &Meter{cc: cc, stopped: make(chan struct{}), progress: cc.NewProgress(), last: output.ProgressUpdate{Text: phase}}
	m.progress.Delay()
	m.drawing.Go(func() {
		for tick := time.Tick(redrawInterval); ; {
			select {
			case <-tick:
				m.mu.Lock()
				m.progress.Show(m.last)
				m.mu.Unlock()
			case <-m.stopped:
				return
			}
		}
	})
	return m
}

// Show sets what is drawn from now on.
func (m *Meter) Show(u output.ProgressUpdate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = u
}

// ShowBytes is Show for a phase that counts bytes. A total of 0 is unknown. earlier is the part of done that an
// interrupted run did, which does not count for the rate.
func (m *Meter) ShowBytes(phase string, done, total, earlier int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if phase != m.last.Text || m.last.Unit == "" {
		m.progress.Restart("bytes", uint64(earlier))
	}
	m.last = output.ProgressUpdate{Text: phase, Done: uint64(done), Unit: "bytes"}
	if total > 0 {
		m.last.Total = uint64(max(total, done))
	}
}

// Hide removes the progress from the screen until the result is called.
func (m *Meter) Hide() (resume func()) {
	m.mu.Lock()
	m.progress.Clear()
	return m.mu.Unlock
}

// Say prints a line above the progress.
func (m *Meter) Say(text string) {
	defer m.Hide()()
	m.cc.PrintMessage("%s", connection.PlainText(text))
}

// Write prints lines of a log above the progress.
func (m *Meter) Write(lines []byte) (int, error) {
	defer m.Hide()()
	return m.cc.Stderr.Write(lines)
}

// Stop ends the drawing. Say still works.
func (m *Meter) Stop() {
	close(m.stopped)
	m.drawing.Wait()
	m.progress.Clear()
}
