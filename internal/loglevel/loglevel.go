package loglevel

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Default is the value that leaves each node at the level with which it was started.
const Default = "default"

// Allowed describes the values.
const Allowed = "default, debug, info, warn or error"

var levels = map[string]*slog.Level{
	Default: nil, "debug": new(slog.LevelDebug), "info": new(slog.LevelInfo), "warn": new(slog.LevelWarn),
	"error": new(slog.LevelError),
}

// Canonical returns the value that a text means.
func Canonical(text string) (string, error) {
	text = strings.ToLower(input.Clean(text))
	if text == "warning" {
		text = "warn"
	}
	if _, known := levels[text]; !known {
		return "", errors.New("must be " + Allowed)
	}
	return text, nil
}

// Override is a level that replaces those of the loggers that it wraps. The zero value is Default. It is safe for
// concurrent use.
type Override struct{ level atomic.Pointer[slog.Level] }

// Set takes a result of Canonical, or "" for Default.
//
// log must follow o. It gets a warning about any other value than Default, at a level that the value lets through.
// Otherwise an operator who restarts a node with --log-level debug would see its log fall silent without a reason.
func (o *Override) Set(value string, log *slog.Logger) {
	level := levels[value]
	o.level.Store(level)
	if level != nil {
		log.Log(context.Background(), max(*level, slog.LevelWarn), "the cluster setting log.level overrides "+
			"--log-level; to undo that, run `kiloraft settings set log.level default`", "value", value)
	}
}

// Wrap returns a logger that follows o, and writes to the handler of log.
func (o *Override) Wrap(log *slog.Logger) *slog.Logger { return slog.New(handler{log.Handler(), o}) }

// handler relies on a rule of slog: only Enabled filters by level, and Handle writes whatever it is given.
type handler struct {
	slog.Handler
	override *Override
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	if least := h.override.level.Load(); least != nil {
		return level >= *least
	}
	return h.Handler.Enabled(ctx, level)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.override}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.override}
}
