package backups

import (
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// redrawInterval is also how long the first phase stays unseen.
const redrawInterval = 200 * time.Millisecond

// meter shows the progress of work that has phases. It draws by the clock and not for each report, so that work which
// stands still is seen to do so. It is safe for concurrent use.
type meter struct {
	cc      *cli.Context
	stopped chan struct{}
	drawing sync.WaitGroup

	mu       sync.Mutex
	progress *output.Progress // of the phase
	last     output.ProgressUpdate
}

// startMeter returns a meter in its first phase. The caller stops it before it prints a result.
func startMeter(cc *cli.Context, phase string) *meter {
	m := &meter{cc: cc, stopped: make(chan struct{}), progress: cc.NewProgress(), last: output.ProgressUpdate{Text: phase}}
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

// amount is how far a phase has come, in bytes.
type amount struct {
	done, total int64 // a total of 0 is unknown
	earlier     int64 // the part of done that an interrupted run did; it does not count for the rate
}

func (m *meter) report(phase string, a amount) {
	m.mu.Lock()
	defer m.mu.Unlock()
	begins := phase != m.last.Text || m.last.Unit == ""
	m.last = output.ProgressUpdate{Text: phase, Done: uint64(a.done), Unit: "bytes"}
	if a.total > 0 {
		m.last.Total = uint64(max(a.total, a.done))
	}
	if begins {
		m.progress.Restart("bytes", uint64(a.earlier))
	}
}

// say prints a line above the progress.
func (m *meter) say(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.Clear()
	m.cc.PrintMessage("%s", connection.PlainText(text))
}

// Write prints lines of a log above the progress.
func (m *meter) Write(lines []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.Clear()
	return m.cc.Stderr.Write(lines)
}

func (m *meter) stop() {
	close(m.stopped)
	m.drawing.Wait()
	m.progress.Clear()
}
