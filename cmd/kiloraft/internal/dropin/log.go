package dropin

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// levels has etcd's levels. No line is ever logged as "fatal": Bitnami's image erases the data after one.
var levels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "warning": slog.LevelWarn,
	"error": slog.LevelError, "dpanic": slog.LevelError, "panic": slog.LevelError, "fatal": slog.LevelError,
}

// Logger returns a logger with etcd's keys and levels. Its files stay open until the process ends. The caller calls
// flush before that.
func (f *Flags) Logger(stdout, stderr io.Writer) (log *slog.Logger, flush func(), err error) {
	outputs, err := f.openOutputs(stdout, stderr)
	if err != nil {
		return nil, nil, err
	}
	w := output.NewLogWriter(outputs)
	log, err = f.loggerTo(w)
	return log, w.Flush, err
}

func (f *Flags) loggerTo(w io.Writer) (*slog.Logger, error) {
	level, known := levels[strings.ToLower(f.Text("log-level"))]
	if !known {
		return nil, fmt.Errorf("--log-level must be debug, info, warn or error, got %q", f.Text("log-level"))
	}
	if f.On("debug") {
		level = slog.LevelDebug
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: asEtcd}
	switch f.Text("log-format") {
	case "json":
		return output.WithoutRepeats(slog.NewJSONHandler(w, options)), nil
	case "console":
		return output.WithoutRepeats(slog.NewTextHandler(w, options)), nil
	}
	return nil, fmt.Errorf("--log-format must be json or console, got %q", f.Text("log-format"))
}

func (f *Flags) openOutputs(stdout, stderr io.Writer) (io.Writer, error) {
	flag := "log-outputs"
	if f.Given("log-output") {
		flag = "log-output"
	}
	streams := map[string]io.Writer{"default": stderr, "stderr": stderr, "systemd/journal": stderr, "stdout": stdout}
	var all []io.Writer
	for _, name := range f.list(flag) {
		w := streams[name]
		if w == nil {
			file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
			if err != nil {
				return nil, fmt.Errorf("--%s: %w", flag, err)
			}
			w = file
		}
		if !slices.Contains(all, w) {
			all = append(all, w)
		}
	}
	return io.MultiWriter(all...), nil
}

// asEtcd spells an attribute as etcd's log does. Values that can describe themselves do so, also in JSON.
func asEtcd(_ []string, a slog.Attr) slog.Attr {
	switch value := a.Value.Any().(type) {
	case slog.Level:
		return slog.String(a.Key, strings.ToLower(value.String()))
	case error:
	case fmt.Stringer:
		if a.Value.Kind() != slog.KindTime {
			return slog.String(a.Key, fmt.Sprint(value))
		}
	}
	if a.Key == slog.TimeKey {
		a.Key = "ts"
	}
	return a
}
