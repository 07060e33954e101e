package restore

import (
	"context"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// Config says what is restored, and where. Its functions may be nil. They are called from any goroutine, and must be fast.
type Config struct {
	Target     bulkload.Target
	Repository *repository.Repository
	Goal       repository.Goal
	// Ago is set if the goal's time was given as a distance from now. A restore that was interrupted resumes if it had
	// the same distance, although that leads to a later time now.
	Ago     time.Duration
	Command string // that repeats the restore, without secrets; status shows it
	TempDir string // for the events since the full backup, and the keys that puts create; "": os.TempDir
	DryRun  bool   // read and check everything, and change nothing
	// AllowTies chooses bulkload.OrderOfLocks for a target below cluster version 16.
	AllowTies bool
	// AllowUnprotected accepts what ErrUnprotected refuses.
	AllowUnprotected bool
	// SkipPins sets no pin, and so accepts what bulkload.ErrPins refuses.
	SkipPins bool

	Planned  func(Point) // is called once, before the work
	Progress func(Progress)
	Warn     func(text string)
}

// Phases of a restore besides those of package bulkload.
const (
	phaseListing   = "listing the backup"
	phaseEvents    = "reading events"
	phaseChecking  = "checking keys"
	phaseComparing = "comparing keys"
	phasePinning   = "waiting for pinned shards"
	phaseAwaiting  = "waiting for the backup"
)

// Progress says how far a restore has come.
type Progress struct {
	Phase string // for people: "writing keys"
	// Done and Total are bytes. Total is an estimate that is not below Done; 0: the phase has no figures.
	Done, Total int64
	Earlier     int64 // the part of Done that was done before the restore resumed; it does not count for a rate
}

func (c Config) withDefaults() Config {
	if c.Planned == nil {
		c.Planned = func(Point) {}
	}
	if c.Progress == nil {
		c.Progress = func(Progress) {}
	}
	if c.Warn == nil {
		c.Warn = func(string) {}
	}
	return c
}

// open reads the events of the keys in [start, end). The caller closes the reader.
func (c *Config) open(ctx context.Context, plan *repository.Plan, start, end []byte) (*repository.Reader, []bulkload.Span, error) {
	reader, err := plan.Open(ctx, repository.ReadOptions{
		TempDir: c.TempDir, Start: start, End: end,
		Progress: func(done, total int64) { c.Progress(Progress{Phase: phaseEvents, Done: done, Total: total}) },
		Warn:     func(text string) { c.Warn("warning: " + text) },
	})
	if err != nil {
		return nil, nil, err
	}
	divided, err := reader.Spans(ctx)
	if err != nil {
		_ = reader.Close()
		return nil, nil, err
	}
	spans := make([]bulkload.Span, len(divided))
	for i, s := range divided {
		spans[i] = bulkload.Span{Start: s.Start, End: s.End, Bytes: s.Bytes}
	}
	return reader, spans, nil
}

func bytesOf(spans []bulkload.Span) (total int64) {
	for _, s := range spans {
		total += s.Bytes
	}
	return total
}
