package calls

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
)

// Under overload every call is slow, and most are victims. So a row gets few of a second's lines, and the last ones
// are reserved for calls that took twice as long as all before them.
const (
	linesPerSecond    = 10
	reservedLines     = 2
	rowLinesPerSecond = 2
)

// report logs a call that has ended, and makes its span, if either is due. The caller holds the record's lock.
func (r *Recorder) report(ctx context.Context, record *Record, code codes.Code, took time.Duration) {
	level, message, omitted := slog.LevelDebug, "request stats", uint64(0)
	if slow := time.Duration(r.threshold.Load()); record.kind == Unary && slow > 0 && took >= slow {
		r.slow.Add(uint64(max(record.request.Calls, 1)))
		row := rowKey{record.source(), string(prefixOf(record.request.Key))}
		if before, ok := r.lines.allow(row, Now(), took); ok {
			level, message, omitted = slog.LevelWarn, "request took too long", before
		}
	}
	parent, sampled := r.cfg.Spans.Sample(ctx)
	if !sampled && level == slog.LevelDebug && !r.logsAll.Load() {
		return
	}
	fields := append(describeRequest(record), describeOutcome(record, code, took)...)
	if sampled {
		r.cfg.Spans.Export(parent, record.method, took, code, fields)
		fields = append(fields, slog.String("trace_id", fmt.Sprintf("%x", parent.Trace)))
	}
	if omitted > 0 {
		fields = append(fields, slog.Uint64("omitted", omitted))
	}
	r.cfg.Log.LogAttrs(ctx, level, message, r.appendKeys(ctx, fields, record)...)
}

// logReceived logs a request of a call that may never end.
func (r *Recorder) logReceived(record *Record) {
	if r.logsAll.Load() {
		ctx := context.Background()
		r.cfg.Log.LogAttrs(ctx, slog.LevelDebug, "request received", r.appendKeys(ctx, describeRequest(record), record)...)
	}
}

// appendKeys asks the log for its level, because logsAll follows a change only with a delay.
func (r *Recorder) appendKeys(ctx context.Context, fields []slog.Attr, record *Record) []slog.Attr {
	if !r.cfg.DebugKeys || !r.cfg.Log.Enabled(ctx, slog.LevelDebug) {
		return fields
	}
	return append(fields, slog.String("key", text(record.request.Key)), slog.String("range_end", text(record.request.End)))
}

func describeRequest(record *Record) []slog.Attr {
	caller, q := &record.caller, &record.request
	fields := []slog.Attr{
		slog.String("method", shortMethod(record.method)), slog.String("remote", text(fmt.Sprint(caller.Address))),
		slog.String("user", text(caller.User)), slog.String("certificate", text(caller.Certificate)),
	}
	if q.Calls > 1 {
		fields = append(fields, slog.Int("calls", q.Calls))
	}
	return append(fields, slog.Int("request_bytes", q.Bytes))
}

func describeOutcome(record *Record, code codes.Code, took time.Duration) []slog.Attr {
	duration := func(name string, d time.Duration) slog.Attr { return slog.Duration(name, d.Round(time.Microsecond)) }
	fields := []slog.Attr{
		slog.Int("response_bytes", record.response.Bytes), slog.String("code", code.String()), duration("took", took),
	}
	if record.kind != Unary {
		return fields
	}
	s := record.stages
	if record.request.Calls == 0 { // it has ended before its request was read
		s[receive] = took
	}
	shards := max(took-s[receive]-s[Throttle]-s[Revision]-s[send], 0)
	return append(fields, duration("receive", s[receive]), duration("throttle", s[Throttle]),
		duration("revision", s[Revision]), duration("shards", shards), duration("send", s[send]))
}

// lineLimiter decides which slow calls are logged. It is safe for concurrent use.
type lineLimiter struct {
	mu      sync.Mutex
	second  time.Duration
	lines   int // in that second
	byRow   map[rowKey]int
	longest time.Duration
	omitted uint64 // since the last line
}

// allow reports whether a line may be logged now, and how many were omitted before it.
func (l *lineLimiter) allow(row rowKey, now, took time.Duration) (omitted uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if second := now.Truncate(time.Second); second > l.second || l.byRow == nil {
		l.second, l.byRow = second, map[rowKey]int{}
		l.lines, l.longest = 0, 0
	}
	lines := linesPerSecond
	if took < 2*l.longest {
		lines -= reservedLines
	}
	if l.lines >= lines || l.byRow[row] == rowLinesPerSecond {
		l.omitted++
		return 0, false
	}
	l.lines++
	l.byRow[row]++
	l.longest = max(l.longest, took)
	omitted, l.omitted = l.omitted, 0
	return omitted, true
}
