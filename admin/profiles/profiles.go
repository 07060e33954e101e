package profiles

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

// addressesBytesMax bounds a request for symbols.
const addressesBytesMax = 16 << 20

// Handler returns the routes below /debug/pprof/.
func Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/debug/pprof/", route(serveNamed))
	mux.Handle("/debug/pprof/cmdline", route(serveCommandLine))
	mux.Handle("/debug/pprof/profile", recording(30*time.Second, pprof.StartCPUProfile, pprof.StopCPUProfile))
	mux.Handle("/debug/pprof/symbol", route(serveSymbols))
	mux.Handle("/debug/pprof/trace", recording(time.Second, trace.Start, trace.Stop))
	return mux
}

// route answers with text unless it sets another type.
type route func(http.ResponseWriter, *http.Request) error

var errSeconds = errors.New("seconds must be a positive number, and cannot be given with debug")

func (serve route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err := serve(w, r); err != nil {
		code := http.StatusInternalServerError
		if err == errSeconds {
			code = http.StatusBadRequest
		}
		w.Header().Del("Content-Disposition")
		w.Header().Set("X-Go-Pprof", "1") // lets `go tool pprof` print the message
		http.Error(w, err.Error(), code)
	}
}

func setBinary(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", "attachment")
}

// durationOf returns the parameter seconds, or 0 unless that is a positive number.
func durationOf(r *http.Request) time.Duration {
	seconds, _ := strconv.ParseFloat(r.FormValue("seconds"), 64)
	return max(time.Duration(seconds*float64(time.Second)), 0)
}

func sleep(r *http.Request, d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.Context().Done():
	}
}

// recording serves what the runtime writes between start and stop.
func recording(preset time.Duration, start func(io.Writer) error, stop func()) route {
	return func(w http.ResponseWriter, r *http.Request) error {
		setBinary(w)
		if err := start(w); err != nil {
			return err
		}
		defer stop()
		sleep(r, cmp.Or(durationOf(r), preset))
		return nil
	}
}

// serveNamed serves a profile like heap, or the list of all.
func serveNamed(w http.ResponseWriter, r *http.Request) error {
	name := strings.TrimPrefix(r.URL.Path, "/debug/pprof/")
	p := pprof.Lookup(name)
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	gc, _ := strconv.Atoi(r.FormValue("gc"))
	switch {
	case name == "":
		serveIndex(w)
		return nil
	case p == nil:
		http.NotFound(w, r)
		return nil
	case durationOf(r) > 0 && debug == 0:
		return serveDifference(w, r, p)
	case r.FormValue("seconds") != "":
		return errSeconds
	case debug == 0:
		setBinary(w)
	}
	if name == "heap" && gc > 0 {
		runtime.GC()
	}
	return p.WriteTo(w, debug)
}

// serveDifference serves by how much a profile changes within the request's seconds.
func serveDifference(w http.ResponseWriter, r *http.Request, p *pprof.Profile) error {
	before, err := snapshot(p)
	if err != nil {
		return err
	}
	sleep(r, durationOf(r))
	after, err := snapshot(p)
	if err != nil {
		return err
	}
	before.Scale(-1)
	difference, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return err
	}
	difference.TimeNanos, difference.DurationNanos = after.TimeNanos, after.TimeNanos-before.TimeNanos
	setBinary(w)
	return difference.Write(w)
}

func snapshot(p *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := p.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}

func serveIndex(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintln(w, "<!doctype html><title>/debug/pprof/</title>")
	for _, p := range pprof.Profiles() {
		fmt.Fprintf(w, "<p><a href='./%[1]s?debug=1'>%[1]s</a> (%d)\n", html.EscapeString(p.Name()), p.Count())
	}
	for _, name := range []string{"goroutine?debug=2", "cmdline", "profile", "trace"} {
		fmt.Fprintf(w, "<p><a href='%[1]s'>%[1]s</a>\n", name)
	}
}

func serveCommandLine(w http.ResponseWriter, _ *http.Request) error {
	_, err := io.WriteString(w, strings.Join(os.Args, "\x00"))
	return err
}

// serveSymbols names the functions at some addresses, which have a plus between them.
func serveSymbols(w http.ResponseWriter, r *http.Request) error {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, addressesBytesMax))
	if err != nil {
		return err
	}
	fmt.Fprintln(w, "num_symbols: 1") // only says that there are some
	for word := range strings.SplitSeq(cmp.Or(string(body), r.URL.RawQuery), "+") {
		address, _ := strconv.ParseUint(word, 0, 64)
		if f := runtime.FuncForPC(uintptr(address)); f != nil {
			fmt.Fprintf(w, "%#x %s\n", address, f.Name())
		}
	}
	return nil
}
