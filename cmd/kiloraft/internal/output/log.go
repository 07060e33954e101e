package output

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/kiloraft/kiloraft/internal/loglimit"
)

// repeatInterval is the least time between two log lines that say the same.
const repeatInterval = time.Minute

// Logger returns a logger to standard error. level is one of the words of --log-level.
func (s *Streams) Logger(level string) *slog.Logger { return s.loggerTo(s.Stderr, level) }

// ServiceLogger is Logger through a LogWriter, for a process that must work while nobody reads its log.
func (s *Streams) ServiceLogger(level string) (log *slog.Logger, flush func()) {
	w := NewLogWriter(s.Stderr)
	return s.loggerTo(w, level), w.Flush
}

func (s *Streams) loggerTo(w io.Writer, level string) *slog.Logger {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		panic(err) // the flag accepts known levels only
	}
	if s.LogFormat == "json" {
		return WithoutRepeats(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: l, ReplaceAttr: asInText}))
	}
	return WithoutRepeats(slog.NewTextHandler(w, &slog.HandlerOptions{Level: l}))
}

// asInText keeps IDs and durations as the text log and all commands write them.
func asInText(_ []string, a slog.Attr) slog.Attr {
	if text, ok := a.Value.Any().(fmt.Stringer); ok && a.Value.Kind() != slog.KindTime {
		a.Value = slog.StringValue(fmt.Sprint(text))
	}
	return a
}

// WithoutRepeats returns a logger that passes the same line to h at most once a minute.
func WithoutRepeats(h slog.Handler) *slog.Logger {
	return slog.New(&repeatFilter{Handler: h, seen: &seenLines{limit: loglimit.New(1, repeatInterval)}})
}

// repeatFilter writes a line, and the same line again after repeatInterval at the earliest, with the
// number of lines that were left out. A node tries many things several times a second until they
// work. Debug lines are not filtered.
type repeatFilter struct {
	slog.Handler
	attrs string // of the logger
	seen  *seenLines
}

type seenLines struct {
	dropped atomic.Uint64   // lines that the handler has failed to write since its last success
	limit   *loglimit.Limit // by what the lines say
}

func (f *repeatFilter) Handle(ctx context.Context, r slog.Record) error {
	if r.Level <= slog.LevelDebug {
		return f.write(ctx, r)
	}
	var key strings.Builder
	key.WriteString(r.Level.String() + " " + r.Message + f.attrs)
	r.Attrs(func(a slog.Attr) bool {
		key.WriteString(attrKey(a))
		return true
	})
	left, ok := f.seen.limit.Allow(key.String(), r.Time)
	if !ok {
		return nil
	}
	if left > 0 {
		r.AddAttrs(slog.Int("repeated", left))
	}
	return f.write(ctx, r)
}

// write passes a line on, with the number of lines that were dropped before it.
func (f *repeatFilter) write(ctx context.Context, r slog.Record) error {
	dropped := f.seen.dropped.Swap(0)
	if dropped > 0 {
		r.AddAttrs(slog.Uint64("dropped_lines", dropped))
	}
	err := f.Handler.Handle(ctx, r)
	if err != nil {
		f.seen.dropped.Add(dropped + 1)
	}
	return err
}

// attrKey returns the part of an attribute by which lines differ. Errors of connections name a new
// port each time.
func attrKey(a slog.Attr) string {
	switch a.Key {
	case "suppressed":
		return ""
	case "err", "error":
		return " " + strings.Map(func(r rune) rune {
			if unicode.IsDigit(r) {
				return -1
			}
			return r
		}, a.Value.String())
	}
	return " " + a.String()
}

func (f *repeatFilter) WithAttrs(attrs []slog.Attr) slog.Handler {
	g := *f
	g.Handler = f.Handler.WithAttrs(attrs)
	for _, a := range attrs {
		g.attrs += attrKey(a)
	}
	return &g
}

func (f *repeatFilter) WithGroup(name string) slog.Handler {
	g := *f
	g.Handler, g.attrs = f.Handler.WithGroup(name), f.attrs+" "+name
	return &g
}
