package output

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	// progressInterval is the time between two lines of progress without a terminal.
	progressInterval = 3 * time.Second
	// barWidth is the width of the bar alone, maxDescription that of the text before it, and maxWithRate that of
	// the text with a rate and an estimate. Without a bar the text may have maxText.
	barWidth, maxDescription, maxWithRate, maxText = 20, 56, 70, 90
)

// ProgressUpdate describes how far something has come.
type ProgressUpdate struct {
	Text        string // the current activity, or what the command waits for
	Done, Total uint64 // a total of 0 is unknown
	Unit        string // "bytes", "replicas", "leaders" or "shards"
}

// Progress shows how far an operation of the cluster has come. On a terminal that is a bar, elsewhere
// a line every few seconds. The time left is estimated only for bytes that are on their way:
// replicas and leaders move in jumps, and what waits for something has no rate.
type Progress struct {
	w          io.Writer
	onTerminal bool
	now        func() time.Time

	// About the unit that is counted now.
	unit      string
	started   time.Time
	startDone uint64 // done at the start
	lastDone  uint64
	movedAt   time.Time // when done last grew
	total     uint64    // the largest total so far

	bar        *progressbar.ProgressBar
	spinner    bool // the bar has no total
	lastLine   string
	lastLineAt time.Time // zero: no line yet
}

// NewProgress returns a progress that writes to standard error.
func (s *Streams) NewProgress() *Progress {
	return &Progress{w: s.Stderr, onTerminal: s.CanRedraw(s.Stderr), now: time.Now}
}

// Delay holds the first line back for an interval, so that a short wait shows nothing.
func (p *Progress) Delay() { p.started, p.lastLineAt = p.now(), p.now() }

// Restart starts the count anew. What is done already does not count for the rate.
func (p *Progress) Restart(unit string, done uint64) {
	p.Clear()
	p.unit, p.total, p.started, p.startDone = unit, 0, p.now(), done
	p.lastDone, p.movedAt = done, p.started
}

// Show takes an update, and shows it if it is time to. A new unit starts the count anew.
func (p *Progress) Show(u ProgressUpdate) {
	now := p.now()
	if u.Unit != p.unit || p.started.IsZero() {
		p.Restart(u.Unit, u.Done)
	}
	if u.Done > p.lastDone {
		p.lastDone, p.movedAt = u.Done, now
	}
	p.total = max(p.total, u.Total)
	u.Total = p.total
	switch {
	case p.onTerminal:
		p.drawBar(u)
	case p.lastLineAt.IsZero() || now.Sub(p.lastLineAt) >= progressInterval:
		p.printLine(u, now)
	}
}

// ShowRemaining shows a count that falls. Its first value is the total.
func (p *Progress) ShowRemaining(text string, remaining uint64, unit string) {
	total := remaining
	if unit == p.unit {
		total = max(p.total, remaining)
	}
	p.Show(ProgressUpdate{Text: text, Done: total - remaining, Total: total, Unit: unit})
}

func (p *Progress) printLine(u ProgressUpdate, now time.Time) {
	line := u.Text
	if u.Total > 0 {
		line += "; " + u.amount() + p.rateText(u, now)
	}
	if line == p.lastLine && u.Total == 0 {
		line += ", still"
	} else {
		p.lastLine = line
	}
	p.lastLineAt = now
	fmt.Fprintln(p.w, line)
}

func (u *ProgressUpdate) amount() string {
	if u.Unit == "bytes" {
		return fmt.Sprintf("%s of about %s", words.Size(u.Done), words.Size(u.Total))
	}
	return fmt.Sprintf("%s of %s %s", words.Count(u.Done), words.Count(u.Total), u.Unit)
}

// stalledAfter is how long a count may stand until that is said instead of a rate.
const stalledAfter = 5 * time.Second

// rateText returns how long nothing has moved. For bytes that move it returns the rate since the
// count started, and the time left at that rate.
func (p *Progress) rateText(u ProgressUpdate, now time.Time) string {
	elapsed := now.Sub(p.started).Seconds()
	switch still := now.Sub(p.movedAt); {
	case still >= stalledAfter:
		return ", unchanged for " + words.Elapsed(still.Seconds())
	case u.Unit != "bytes" || u.Done <= p.startDone || elapsed <= 0:
		return ""
	}
	rate := float64(u.Done-p.startDone) / elapsed
	text := fmt.Sprintf(", %s/s", words.Size(uint64(rate)))
	if remaining := u.Total - min(u.Done, u.Total); remaining > 0 {
		text += ", about " + words.Elapsed(float64(remaining)/rate) + " left"
	}
	return text
}

// drawBar redraws the bar. The bar never reaches its end: the count may be complete before the
// operation is, and the command itself reports the end.
//
// What has not moved for a while waits for something. Its text says for what, and gets the whole
// line.
func (p *Progress) drawBar(u ProgressUpdate) {
	width := maxDescription
	if p.now().Sub(p.movedAt) >= stalledAfter {
		u.Total = 0
	}
	if u.Total == 0 {
		width = maxText
	}
	if p.bar == nil || p.spinner != (u.Total == 0) {
		p.Clear()
		p.bar, p.spinner = newBar(p.w, &u), u.Total == 0
	}
	text := describe.Truncate(u.Text, width)
	if u.Total > 0 {
		rate := p.rateText(u, p.now())
		if len(text)+len(rate) > maxWithRate {
			rate, _, _ = strings.Cut(rate, ", about ")
		}
		text += rate
	}
	// Errors mean that the terminal is gone.
	p.bar.Describe(text)
	if u.Total == 0 {
		_ = p.bar.Add(1) // turns the spinner
		return
	}
	p.bar.ChangeMax64(int64(u.Total))
	_ = p.bar.Set64(int64(min(u.Done, u.Total-1)))
	_ = p.bar.RenderBlank()
}

func newBar(w io.Writer, u *ProgressUpdate) *progressbar.ProgressBar {
	total := int64(u.Total)
	if u.Total == 0 {
		total = -1
	}
	options := []progressbar.Option{progressbar.OptionSetWriter(w), progressbar.OptionSetWidth(barWidth), progressbar.OptionClearOnFinish(),
		progressbar.OptionSetPredictTime(false), progressbar.OptionSetRenderBlankState(true), progressbar.OptionThrottle(0),
		progressbar.OptionSetSpinnerChangeInterval(0)} // else a goroutine turns the spinner, even after it was cleared
	if u.Total > 0 && u.Unit != "bytes" {
		options = append(options, progressbar.OptionShowCount())
	}
	return progressbar.NewOptions64(total, options...)
}

// Clear removes the bar from the screen.
func (p *Progress) Clear() {
	if p.bar != nil {
		_ = p.bar.Clear()
		p.bar = nil
	}
}

const (
	// lineInterval is the time between two lines of a ProgressLine without a terminal.
	lineInterval = 5 * time.Second
	// redrawInterval is the time between two versions of the line on a terminal.
	redrawInterval = time.Second
	// clearLine moves the cursor to the start of the line and erases the line.
	clearLine = "\r\x1b[K"
)

// ProgressLine shows how far a command of this process has come. On a terminal it is one line
// that changes, elsewhere a new line every 5 s.
type ProgressLine struct {
	w          io.Writer
	OnTerminal bool
	lastShown  time.Duration // elapsed time of the last line
	unfinished bool          // the cursor is in a line
}

// NewProgressLine returns a line that is written to w.
func NewProgressLine(w io.Writer) *ProgressLine {
	return &ProgressLine{w: w, OnTerminal: IsTerminal(w)}
}

// Interval returns the time between two versions of the line.
func (l *ProgressLine) Interval() time.Duration {
	if l.OnTerminal {
		return redrawInterval
	}
	return lineInterval
}

// Due reports whether it is time for the next line. elapsed counts from the start of the command.
func (l *ProgressLine) Due(elapsed time.Duration) bool { return elapsed-l.lastShown >= l.Interval() }

// Show shows text if that is due.
func (l *ProgressLine) Show(elapsed time.Duration, text string) {
	if l.Due(elapsed) {
		l.lastShown = elapsed
		l.Write(text)
	}
}

// Write shows text.
func (l *ProgressLine) Write(text string) {
	if l.OnTerminal {
		fmt.Fprint(l.w, clearLine, text)
		l.unfinished = true
		return
	}
	fmt.Fprintln(l.w, text)
}

// End keeps the last line on the screen and moves the cursor below it.
func (l *ProgressLine) End() {
	if l.unfinished {
		fmt.Fprintln(l.w)
		l.unfinished = false
	}
}

// DeletionText returns a line of progress of deletes whose number is unknown.
func DeletionText(elapsed time.Duration, deleted uint64) string {
	rate := uint64(float64(deleted) / max(elapsed.Seconds(), 0.001))
	return fmt.Sprintf("%4.0fs  deleted %s  %s/s", elapsed.Seconds(), words.Plural(deleted, "key"), words.Count(rate))
}
