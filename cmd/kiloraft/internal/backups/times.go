package backups

import (
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/internal/words"
)

// formatTime returns a time in a form that --time reads and a shell takes without quotes. It rounds down.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}

// formatAge is formatTime with the time that has passed since.
func formatAge(t time.Time) string {
	if age := time.Since(t); !t.IsZero() && age >= 0 {
		return formatTime(t) + ", " + words.Elapsed(age.Seconds()) + " ago"
	}
	return formatTime(t)
}

// windowTimes returns the first and the last time of a window, rounded so that both lie inside it.
func windowTimes(w repository.Window) (first, last string) {
	if w.FirstTime.IsZero() {
		return "-", "-"
	}
	if up := w.FirstTime.Add(time.Millisecond - 1).Truncate(time.Millisecond); !up.After(w.LastTime) {
		return formatTime(up), formatTime(w.LastTime)
	}
	return w.FirstTime.UTC().Format(time.RFC3339Nano), w.LastTime.UTC().Format(time.RFC3339Nano)
}
