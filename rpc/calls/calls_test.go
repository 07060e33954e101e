package calls

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/tracetest"
)

// newTestRecorder logs the calls that take a minute.
func newTestRecorder(level slog.Level) (*Recorder, *strings.Builder) {
	log := new(strings.Builder)
	handler := slog.NewTextHandler(log, &slog.HandlerOptions{Level: level})
	return NewRecorder(Config{Log: slog.New(handler), Slow: func() time.Duration { return time.Minute }}), log
}

func host(n int) Caller {
	return Caller{Address: &net.TCPAddr{IP: net.IPv4(10, byte(n>>16), byte(n>>8), byte(n)), Port: 5000}}
}

func put(recorder *Recorder, caller Caller, key string, took time.Duration) {
	var r Record
	r.Begin(recorder, "etcdserverpb.KV/Put", Unary)
	r.Identified(caller)
	r.Received(Request{Key: []byte(key), Access: auth.Write, Calls: 1, Bytes: 10})
	r.began -= took
	r.addResponse(Response{Bytes: 3})
	r.End(context.Background(), codes.OK)
}

// find returns nil unless there is a row like "10.0.0.1 KV/Put a/".
func find(r *pb.CallersResponse, name string) *pb.CallerRow {
	for _, row := range r.Callers {
		if row.Host+" "+row.Method+" "+row.Prefix == name {
			return row
		}
	}
	return nil
}

func TestPrefixOf(t *testing.T) {
	for key, want := range map[string]string{
		"": "", "flat": "", "/": "/", "/config": "/", "/app/": "/app/", "user/7": "user/", "a/b/c/d": "a/b/",
		"/registry/pods/default/web": "/registry/pods/", "a/" + strings.Repeat("b", 70) + "/": "a/",
	} {
		if got := prefixOf([]byte(key)); string(got) != want {
			t.Errorf("%q has the prefix %q, want %q", key, got, want)
		}
	}
}

func TestFloodStaysBoundedAndHidesNoCulprit(t *testing.T) {
	cputest.Long(t)
	const flood, perWindow = 1_000_000, 250_000
	for name, call := range map[string]func(*Recorder, int){
		"* * *":             func(r *Recorder, i int) { put(r, host(2+i), "k", 0) },
		"10.0.0.2 KV/Put *": func(r *Recorder, i int) { put(r, host(2), fmt.Sprint(i, "/"), 0) },
	} {
		r, _ := newTestRecorder(slog.LevelInfo)
		now := Now()
		for i := range flood {
			call(r, i)
			if (i+1)%perWindow != 0 {
				continue
			}
			put(r, host(1), "culprit/k", 5*time.Second)
			for i := range r.stripes {
				if s := &r.stripes[i]; len(s.rows) > stripeRowsMax || len(s.prefixes) > stripeRowsMax {
					t.Fatalf("%s: a stripe has %d rows", name, len(s.rows))
				}
			}
			now += 30 * time.Second
			r.rotate(now)
		}
		answer, total := r.callers(now, Kept), uint64(0)
		for _, row := range answer.Callers {
			total += row.Calls
		}
		if total != flood+flood/perWindow || len(answer.Callers) > rowsMax || find(answer, name).GetCalls() < flood*9/10 {
			t.Errorf("%s: %d calls in %d rows; %v", name, total, len(answer.Callers), find(answer, name))
		}
		if row := find(answer, "10.0.0.1 KV/Put culprit/"); row.GetCalls() != flood/perWindow {
			t.Errorf("%s: the culprit's row is %v", name, row)
		}
		if slices.ContainsFunc(r.windows.minutes, func(w window) bool { return len(w.rows) > minuteRowsMax }) {
			t.Errorf("%s: a minute has too many rows", name)
		}
	}
}

func TestWindowsForget(t *testing.T) {
	r, _ := newTestRecorder(slog.LevelInfo)
	began := Now()
	put(r, host(1), "a/k", 0)
	for age := time.Duration(0); age < Kept+5*time.Minute; age += 2 * time.Second {
		for length, slack := range map[time.Duration]time.Duration{
			recentTime: 4 * time.Second, 10 * time.Minute: 62 * time.Second, Kept: 62 * time.Second,
		} {
			calls := find(r.callers(began+age, length), "10.0.0.1 KV/Put a/").GetCalls()
			if (age < length && calls != 1) || (age > length+slack && calls != 0) {
				t.Fatalf("after %v the last %v have %d calls", age, length, calls)
			}
		}
		r.rotate(began + age)
	}
	if w := &r.windows; len(w.recent) > 11 || len(w.minutes) > 61 {
		t.Errorf("%d and %d windows", len(w.recent), len(w.minutes))
	}
}

func TestWatchesCountWhileTheyAreOpen(t *testing.T) {
	const name = "10.0.0.1 Watch a/"
	r, log := newTestRecorder(slog.LevelInfo)
	var streams [2]Record
	for i := range streams {
		s := &streams[i]
		s.Begin(r, "Watch", Waiting)
		s.Identified(host(1))
		s.began -= time.Hour
		for id, key := range []string{"a/1", "a/2", "a/3", "b/"} {
			s.OpenWatch(int64(id), []byte(key))
		}
		s.CloseWatch(0)
		s.addResponse(Response{Bytes: 100, Watch: 1})
	}
	streams[0].sendingSince = Now() - time.Minute
	r.rotate(Now())
	r.rotate(Now() + watchesInterval)
	row := find(r.Callers(0), name)
	open, unread := r.Watches("Watch")
	if row.GetWatches() != 4 || row.UnreadSeconds < 60 || row.ResponseBytes != 200 || open != 6 || unread != 3 {
		t.Errorf("%v; %d are open, %d unread", row, open, unread)
	}
	for i := range streams {
		streams[i].End(t.Context(), codes.Canceled)
		streams[i].OpenWatch(9, []byte("a/")) // a handler may outlast its call
	}
	now, past := find(r.Callers(0), name), find(r.Callers(Kept), name)
	if now.Watches != 0 || past.Watches != 4 || past.Seconds != 0 || log.Len() > 0 {
		t.Errorf("now %v, earlier %v; logged: %s", now, past, log)
	}
}

// DebugKeys is what `kiloraft etcd` sets.
func TestAMemberHasKeysOnlyInItsDebugLog(t *testing.T) {
	for _, level := range []slog.Level{slog.LevelInfo, slog.LevelDebug} {
		collector := tracetest.Start(t)
		r, log := newTestRecorder(level)
		spans, err := tracing.Start(tracing.Config{Enabled: true, Address: collector.Address, Service: "member",
			SamplingRate: 1_000_000}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(spans.Close)
		r.cfg.DebugKeys, r.cfg.Spans = true, spans
		put(r, host(1), "classified/key", time.Hour)
		waittest.Until(t, "the span arrives", func() bool { return len(collector.Spans("member")) > 0 })
		if got := fmt.Sprint(collector.Spans("member")); strings.Contains(got, "classified") {
			t.Errorf("at %v the spans are %s", level, got)
		}
		if log.Len() == 0 || strings.Contains(log.String(), "classified") != (level == slog.LevelDebug) {
			t.Errorf("at %v the log is %s", level, log)
		}
	}
}

func TestLineHasTextAndStages(t *testing.T) {
	for _, c := range []struct {
		level     slog.Level
		debugKeys bool
	}{{slog.LevelInfo, true}, {slog.LevelDebug, false}, {slog.LevelDebug, true}} {
		r, log := newTestRecorder(c.level)
		r.cfg.DebugKeys = c.debugKeys
		showKeys := c.debugKeys && c.level == slog.LevelDebug
		caller := host(1)
		caller.User = "a\n\x1b[2J\xff"
		put(r, caller, "quick", 0)
		if c.level == slog.LevelDebug {
			log.Reset()
		}
		put(r, caller, "\x1b]0;/"+strings.Repeat("k", 8000), time.Hour)
		line, _ := strings.CutSuffix(log.String(), "\n")
		for _, want := range []string{"took too long", "KV/Put", "10.0.0.1:5000", `a\x0a\x1b[2J\xff`, "shards=1h0m"} {
			if !strings.Contains(line, want) {
				t.Errorf("%s lacks %s", line, want)
			}
		}
		if strings.ContainsAny(line, "\n\x1b") || len(line) > 1000 || strings.Contains(line, "kkk") != showKeys {
			t.Errorf("with keys %v: %q", showKeys, line)
		}
		if row := find(r.Callers(0), `10.0.0.1 KV/Put \x1b]0;/`); row.GetSlowSeconds() != 64 || r.SlowCalls() != 1 {
			t.Errorf("%v, %d slow calls", row, r.SlowCalls())
		}
	}
}

func TestTwoElectionsAreNoLastingSlowness(t *testing.T) {
	var s sums
	for _, began := range []time.Duration{63 * time.Second, 63 * time.Second, 78 * time.Second} {
		s.add(&sums{slow: secondsOf(began, 2*time.Second)})
	}
	if row := describeRow(rowKey{}, &s); row.SlowSeconds != 4 {
		t.Errorf("%v", row)
	}
}

func TestDebugLogsEachCall(t *testing.T) {
	r, log := newTestRecorder(slog.LevelDebug)
	for i := range 100 {
		put(r, host(1), "k", time.Duration(i%2)*time.Hour)
	}
	if lines := strings.Count(log.String(), "10.0.0.1:5000"); lines != 100 {
		t.Errorf("%d lines", lines)
	}
}

func TestVictimsLeaveLinesForTheCulprit(t *testing.T) {
	var l lineLimiter
	allowed := func(rows int, took func(i int) time.Duration) (lines int) {
		for i := range 20 {
			if _, ok := l.allow(rowKey{prefix: fmt.Sprint(rows, i%rows)}, 0, took(i)); ok {
				lines++
			}
		}
		return lines
	}
	alike := func(int) time.Duration { return time.Second }
	got := []int{allowed(1, alike), allowed(20, alike), allowed(19, func(i int) time.Duration { return time.Minute << i })}
	if omitted, ok := l.allow(rowKey{}, time.Second, 0); !slices.Equal(got, []int{2, 6, 2}) || !ok || omitted != 18 {
		t.Errorf("lines: %v; then %d omitted, %v", got, omitted, ok)
	}
}

func frameOf(commands ...shard.Command) []byte {
	frame := shard.BeginRequests(nil)
	for i := range commands {
		frame = shard.AppendRequest(frame, &shard.Request{ID: uint64(i + 1), Command: shard.AppendCommand(nil, &commands[i])})
	}
	return frame
}

func TestNativeStream(t *testing.T) {
	r, _ := newTestRecorder(slog.LevelInfo)
	s, replies := r.OpenNativeStream(host(1)), 0
	execute := func(err error, commands ...shard.Command) {
		answer := func(_ shard.Request, reply Reply) {
			reply(shard.Response{Err: err, Result: shard.Result{Value: []byte("abc")}})
		}
		if err := s.Execute(frameOf(commands...), answer, func(shard.Response) { replies++ }); err != nil {
			t.Fatal(err)
		}
	}
	key := shard.UserKey([]byte("a/k"))
	get, put := shard.Command{Kind: shard.KindGet, Key: key}, shard.Command{Kind: shard.KindPut, Key: key}
	watch := shard.Command{Kind: shard.KindWatch, Start: key, End: key}
	execute(nil, watch, watch, get, put, get, get)
	execute(nil, shard.Command{Kind: shard.KindWatchControl, Cancel: true})
	execute(shard.ErrBusy, put, put, watch)
	execute(&shard.NotLeaderError{}, put)
	row := func(method string) *pb.CallerRow { return find(r.Callers(0), "10.0.0.1 native/"+method+" a/") }
	got := []uint64{uint64(replies), row("get").GetCalls(), row("get").GetResponseBytes(), row("put").GetCalls(),
		row("put").GetErrors(), row("watch").GetWatches(), row("watch").GetResponseBytes()}
	s.Close()
	if want := []uint64{11, 3, 9, 4, 2, 1, 6}; !slices.Equal(got, want) || row("watch").GetWatches() != 0 {
		t.Errorf("got %v, want %v; %v", got, want, row("watch"))
	}
}

func BenchmarkRecord(b *testing.B) {
	recorder, _ := newTestRecorder(slog.LevelInfo)
	caller, key := host(1), []byte("/registry/pods/default/web")
	b.ReportAllocs()
	b.RunParallel(func(loop *testing.PB) {
		for r := new(Record); loop.Next(); *r = (Record{}) {
			r.Begin(recorder, "etcdserverpb.KV/Put", Unary)
			r.Identified(caller)
			r.Received(Request{Key: key, Access: auth.Write, Calls: 1})
			r.Sending(Response{})
			r.End(b.Context(), codes.OK)
		}
	})
}

func TestPrefixesWithAnIDAreSummed(t *testing.T) {
	for format, want := range map[string]struct {
		prefix string
		calls  uint64
	}{
		"users/%v/profile": {"users/*", 80}, "/users/%v/profile": {"/users/*", 80}, "%v/profile/name": {"*", 80},
		"/%v/name": {"/*", 80}, "/registry/%v/web": {"/registry/7/", 1},
	} {
		r, _ := newTestRecorder(slog.LevelInfo)
		var stream Record
		stream.Begin(r, "Watch", Waiting)
		stream.Identified(host(1))
		for id := range 80 {
			put(r, host(1), fmt.Sprintf(format, id), time.Second)
			put(r, host(1), fmt.Sprintf(format, "hot"), time.Second)
			put(r, host(2), fmt.Sprintf(format, id%siblingsMax), time.Second)
			stream.OpenWatch(int64(id), fmt.Appendf(nil, format, id))
		}
		prefix := func(id any) string { return string(prefixOf(fmt.Appendf(nil, format, id))) }
		for _, length := range []time.Duration{0, Kept} {
			answer := r.Callers(length)
			if find(answer, "10.0.0.1 KV/Put "+want.prefix).GetCalls() != want.calls ||
				find(answer, "10.0.0.1 Watch "+want.prefix).GetWatches() != want.calls ||
				find(answer, "10.0.0.1 KV/Put "+prefix("hot")).GetCalls() != 80 ||
				find(answer, "10.0.0.2 KV/Put "+prefix(3)) == nil {
				t.Errorf("%s in the last %v: %v", format, length, answer)
			}
			r.Rotate()
		}
	}
}
