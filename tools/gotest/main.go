// Command gotest runs go test, shows each package when it ends, and says which tests were skipped.
//
//	gotest [-long FILE] -- FLAGS AND PACKAGES OF GO TEST
//
// go test itself prints packages in the order of its arguments, so one slow package hides all progress. It names skipped
// tests only with -v. FILE gets the arguments with which go test runs the tests that cputest.Long has skipped.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	modulePrefix = "github.com/kiloraft/kiloraft/"
	// silenceMax is the time after which the packages that still run are shown.
	silenceMax = 20 * time.Second
)

func main() {
	longFile := flag.String("long", os.DevNull, "write the arguments that select the skipped long tests to this file")
	flag.Parse()
	if err := run(os.Stdout, flag.Args(), *longFile); err != nil {
		fmt.Fprintln(os.Stderr, "test: FAILED:", err)
		os.Exit(1)
	}
	fmt.Println("test: ok")
}

func run(out io.Writer, args []string, longFile string) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := newReport(out, slices.Contains(args, "-v"))
	r.read(events)
	r.printSummary()
	if err := os.WriteFile(longFile, []byte(r.longArguments()), 0o644); err != nil {
		return err
	}
	return cmd.Wait()
}

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output, Key string
	Elapsed                            float64
}

// test names a test, or with an empty name its package.
type test struct{ pkg, name string }

func (t test) String() string {
	return strings.TrimSpace(strings.TrimPrefix(t.pkg, modulePrefix) + " " + t.name)
}

type report struct {
	out     io.Writer
	verbose bool
	began   time.Time
	silence *time.Timer

	output          map[test][]string // of the tests that run
	running         map[string]int    // packages, with the number of their tests that have passed
	long            []test
	skipped, failed []string
}

func newReport(out io.Writer, verbose bool) *report {
	return &report{out: out, verbose: verbose, began: time.Now(), silence: time.NewTimer(silenceMax),
		output: map[test][]string{}, running: map[string]int{}}
}

func (r *report) read(events io.Reader) {
	lines := make(chan []byte)
	go func() {
		defer close(lines)
		for reader := bufio.NewReader(events); ; {
			line, err := reader.ReadBytes('\n')
			lines <- line
			if err != nil {
				return
			}
		}
	}()
	for {
		select {
		case line, ok := <-lines:
			var e event
			if !ok {
				return
			} else if json.Unmarshal(line, &e) == nil {
				r.add(e)
			} else {
				fmt.Fprintf(r.out, "%s", line)
			}
		case <-r.silence.C:
			r.showRunning()
		}
	}
}

func (r *report) showRunning() {
	var all []string
	for _, pkg := range slices.Sorted(maps.Keys(r.running)) {
		all = append(all, fmt.Sprintf("%v (%d passed)", test{pkg: pkg}, r.running[pkg]))
	}
	r.show("...   %s", cmp.Or(strings.Join(all, ", "), "compiling"))
}

func (r *report) add(e event) {
	t := test{e.Package, e.Test}
	if e.Action == "build-output" || r.verbose {
		fmt.Fprint(r.out, e.Output)
	} else if e.Action == "output" && !strings.HasPrefix(e.Output, "=== ") {
		r.output[t] = append(r.output[t], e.Output)
	}
	switch e.Action {
	case "start":
		r.running[t.pkg] = 0
	case "run", "cont":
		r.output[t] = append(r.output[t], "") // so that endPackage finds a test that has printed nothing
	case "pause":
		if strings.Join(r.output[t], "") == "" {
			delete(r.output, t)
		}
	case "attr":
		if e.Key == "long" {
			r.long = append(r.long, t)
		}
	case "pass", "skip", "fail":
		if t.name == "" {
			r.endPackage(t, e)
		} else {
			r.endTest(t, e.Action)
		}
	}
}

func (r *report) endTest(t test, action string) {
	output := r.output[t]
	delete(r.output, t)
	switch {
	case action == "pass":
		r.running[t.pkg]++
	case action == "fail":
		r.failed = append(r.failed, t.String())
		fmt.Fprint(r.out, strings.Join(output, ""))
	case strings.HasPrefix(t.name, "Fuzz") && strings.Contains(t.name, "/"): // an input that its generator rejects
	case !slices.Contains(r.long, t):
		reason := ""
		if len(output) > 1 { // the last line is go test's own
			reason = strings.TrimSpace(output[len(output)-2])
		}
		r.skipped = append(r.skipped, fmt.Sprintf("%v: %s", t, reason))
	}
}

// endPackage also prints the tests that have not ended. After a panic or a timeout they have the reason.
func (r *report) endPackage(p test, e event) {
	for t, output := range r.output {
		if t.pkg != p.pkg {
			continue
		}
		if e.Action == "fail" {
			fmt.Fprint(r.out, strings.Join(output, ""))
		}
		if e.Action == "fail" && t.name != "" {
			fmt.Fprintf(r.out, "--- FAIL: %s (did not end)\n", t.name)
			r.failed = append(r.failed, t.String())
		}
		delete(r.output, t)
	}
	delete(r.running, p.pkg)
	switch e.Action {
	case "pass":
		r.show("ok    %-50v %5.1f s", p, e.Elapsed)
	case "fail":
		r.failed = append(r.failed, p.String())
		r.show("FAIL  %-50v %5.1f s", p, e.Elapsed)
	}
}

func (r *report) show(format string, args ...any) {
	r.silence.Reset(silenceMax)
	seconds := int(time.Since(r.began).Seconds())
	fmt.Fprintf(r.out, "%2d:%02d  %s\n", seconds/60, seconds%60, fmt.Sprintf(format, args...))
}

func (r *report) printSummary() {
	if len(r.long) > 0 {
		fmt.Fprintf(r.out, "skipped %d long tests; to run them, use `make test-all`\n", len(r.long))
	}
	for _, line := range r.skipped {
		fmt.Fprintln(r.out, "skipped", line)
	}
	for _, line := range r.failed {
		fmt.Fprintln(r.out, "failed", line)
	}
}

// longArguments returns the arguments of go test that select the long tests, or "" if there are none.
func (r *report) longArguments() string {
	if len(r.long) == 0 {
		return ""
	}
	var names, packages []string
	for _, t := range r.long {
		name, _, _ := strings.Cut(t.name, "/")
		names, packages = append(names, name), append(packages, t.pkg)
	}
	slices.Sort(packages)
	slices.Reverse(packages) // those of the folder test take longest, and begin first
	return fmt.Sprintf("-run ^(%s)$ %s\n", strings.Join(names, "|"), strings.Join(slices.Compact(packages), " "))
}
