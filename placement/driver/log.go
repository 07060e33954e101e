package driver

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/loglimit"
)

// warnEvery is the least time between two warnings of one log.
const warnEvery = time.Second

// throttledLog writes at most one warning per warnEvery and counts the others, because what fails
// for one shard often fails for a thousand.
type throttledLog struct {
	logger *slog.Logger
	env    env.Env
	limit  *loglimit.Limit
}

func newThrottledLog(logger *slog.Logger, e env.Env) *throttledLog {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &throttledLog{logger: logger, env: e, limit: loglimit.New(1, warnEvery)}
}

func (l *throttledLog) warn(msg string, args ...any) {
	if omitted, ok := l.limit.Allow("", time.Time{}.Add(l.env.Now())); ok {
		l.logger.Warn(msg, append(args, "suppressed", omitted)...)
	}
}

// info is for rare events: it is not throttled.
func (l *throttledLog) info(msg string, args ...any) { l.logger.Info(msg, args...) }

// debug formats value only if debug messages are written.
func (l *throttledLog) debug(msg, key string, value fmt.Stringer) {
	if l.logger.Enabled(context.Background(), slog.LevelDebug) {
		l.logger.Debug(msg, key, value.String())
	}
}
