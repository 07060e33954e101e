package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// setUpPages leave a cluster running as users would keep it.
var setUpPages = []string{"README.md", "docs/operating/security.md"}

// TestManual types the commands of each page, from the first line to the last, as a newcomer does: in one shell in an empty
// folder, with `start` and the demo in terminals of their own. Every command must succeed, and print what its comment says.
// A block below "<!-- Needs X. -->" is left out, unless X is a program that is installed. A block of the language
// console has commands after "$ ", and what they print; see checkOutput.
//
// Three things differ. Each page's nodes listen on loopback addresses of their own, so that nothing else is in the way.
// Benchmarks are small and take a second. `make` and `go` only say what they would do. The test makes no pause that the
// page does not have.
//
// TestManualRunbooks has the runbooks.
func TestManual(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	total := 0
	for i, p := range readPages(t) {
		lines := p.commands()
		if total += len(lines); len(lines) == 0 || path.Dir(p.path) == runbooksDir {
			continue
		}
		t.Run(p.path, func(t *testing.T) {
			t.Parallel()
			r := newReader(t, fmt.Sprintf("127.77.%d.1", i))
			if strings.Contains(p.text, "[`make demo` running]") {
				r.imitateDemo()
			}
			for _, line := range lines {
				text, printed, _ := strings.Cut(line, "\n")
				if strings.HasSuffix(text, "<<'END'") {
					r.check(text, "", r.run(line+"\n"))
					continue
				}
				r.checkOutput(text, printed, r.typeLine(text))
			}
			if slices.Contains(setUpPages, p.path) {
				expectCleanDoctor(t, r.run("kiloraft status --wait >&2 && kiloraft doctor -o json").Stdout)
			}
		})
	}
	if total < 100 {
		t.Errorf("only %d commands were found", total)
	}
}

// shellCommand matches a line, or a command with its here-document.
var shellCommand = regexp.MustCompile(`(?m)^.*<<'END'\n(?s:.*?)\nEND$|^.+$`)

// commands returns the lines of the code blocks that have the language sh, or none. The commands of a console block are
// followed by their lines of output.
func (p page) commands() (lines []string) {
	for _, block := range codeBlock.FindAllStringSubmatch(p.text, -1) {
		needs, language, code := block[1], block[2], strings.TrimSpace(block[3])
		if _, err := exec.LookPath(needs); needs != "" && err != nil {
			continue
		}
		if language == "sh" || language == "" {
			lines = append(lines, shellCommand.FindAllString(strings.ReplaceAll(code, "\\\n", ""), -1)...)
		} else if language == "console" {
			lines = append(lines, strings.Split("\n"+code, "\n$ ")...)
		}
	}
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}

// reader is somebody who types.
type reader struct {
	t       *testing.T
	dir     string
	host    string // in place of 127.0.0.1
	shell   *exec.Cmd
	input   io.Writer      // of the shell
	results *bufio.Scanner // exit codes of the shell's commands
	typed   int

	terminals []*exec.Cmd       // that run nodes, a backup or the demo
	demo      string            // endpoints that the demo has printed; empty: it does not run
	revisions map[string]string // those that were printed, by those in the text
}

func newReader(t *testing.T, host string) *reader {
	r := &reader{t: t, dir: t.TempDir(), host: host, revisions: map[string]string{}}
	if err := os.MkdirAll(filepath.Join(r.dir, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(binaryPath, filepath.Join(r.dir, "bin/kiloraft")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.closeTerminals)
	shell := r.command("exec bash -O expand_aliases")
	input, err := shell.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := shell.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = input.Close() // ends the shell
		_ = shell.Wait()
	})
	r.shell, r.input, r.results = shell, input, bufio.NewScanner(output)
	root, err := filepath.Abs(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	r.run(fmt.Sprintf(`make() { command make -C %[1]q -n "$@"; }; go() { command go -C %[1]q "$1" -n "${@:2}"; }`, root))
	return r
}

// command returns a shell command in the reader's folder, which dies with the test.
func (r *reader) command(line string) *exec.Cmd {
	cmd := exec.Command("bash", "-c", line)
	cmd.Dir = r.dir
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "KILORAFT_") {
			cmd.Env = append(cmd.Env, e)
		}
	}
	cmd.Env = append(cmd.Env, "PATH="+filepath.Join(r.dir, "bin")+":"+os.Getenv("PATH"),
		r.translate("KILORAFT_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7402,127.0.0.1:7404"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	return cmd
}

// run types a line into the shell and returns what it prints.
func (r *reader) run(line string) output {
	r.t.Helper()
	out, errors := filepath.Join(r.dir, "stdout"), filepath.Join(r.dir, "stderr")
	hangs := time.AfterFunc(time.Minute, func() { _ = syscall.Kill(-r.shell.Process.Pid, syscall.SIGKILL) })
	defer hangs.Stop()
	if _, err := fmt.Fprintf(r.input, "{ %s\n} >%s 2>%s </dev/null; echo $?\n", line, out, errors); err != nil || !r.results.Scan() {
		r.t.Fatalf("%s: no end within a minute, or the shell has ended: %v\n%s", line, err, subprocess.Tail(errors, 10))
	}
	o := output{Stdout: readFile(r.t, out), Stderr: readFile(r.t, errors)}
	if _, err := fmt.Sscan(r.results.Text(), &o.Code); err != nil {
		r.t.Fatal(err)
	}
	return o
}

var (
	exampleHost     = regexp.MustCompile(`\bn([0-9])\.example\.org`)
	revisionComment = regexp.MustCompile(`^revision ([0-9]+)`)
	revisionFlag    = regexp.MustCompile(`(revision )([0-9]+)`)
	certsOfNode     = regexp.MustCompile(`--certs-dir \S*n([0-9])\b`)
)

// translate returns a line of the text with the addresses, folders and revisions of this reader.
func (r *reader) translate(line string) string {
	if r.demo != "" && strings.HasPrefix(line, "export KILORAFT_ENDPOINTS=") {
		return "export KILORAFT_ENDPOINTS=" + r.demo
	}
	line = exampleHost.ReplaceAllString(strings.ReplaceAll(line, "127.0.0.1", r.host), r.host+"$1")
	if node := certsOfNode.FindStringSubmatch(line); node != nil { // on a machine of its own
		line = strings.NewReplacer("0.0.0.0", r.host+node[1], "/var/lib/kiloraft", "./var"+node[1]).Replace(line)
	}
	return revisionFlag.ReplaceAllStringFunc(line, func(flag string) string {
		if printed, ok := r.revisions[strings.TrimPrefix(flag, "revision ")]; ok {
			return "revision " + printed
		}
		return flag
	})
}

// typeLine returns the output of a command that runs in the shell.
func (r *reader) typeLine(text string) (o output) {
	r.t.Helper()
	r.typed++
	line, comment, _ := strings.Cut(text, " #")
	line, comment = strings.TrimSpace(r.translate(line)), strings.TrimSpace(comment)
	switch {
	case line == "make demo":
		r.check(text, comment, r.run(line))
		r.startDemo()
	case strings.HasPrefix(line, "kiloraft start "),
		strings.HasPrefix(line, "kiloraft backup run --to ") && strings.HasSuffix(line, "&"):
		r.startTerminal(line)
	case line == "kill -9 $(jobs -p); wait":
		r.killTerminals()
	case line == "kill -9 %1":
		_ = r.terminals[0].Process.Kill()
	case strings.HasPrefix(line, "kiloraft bench kubernetes "):
		r.check(text, comment, r.run(line+" --duration 1s --nodes 100"))
	case strings.HasPrefix(line, "kiloraft bench ") && strings.Contains(line, " --find-rate"):
		r.check(text, comment, r.run(line+" --duration 500ms --warmup 0s --clients 16 --keys 1000 --p99 1m"))
	case strings.HasPrefix(line, "kiloraft bench "):
		r.check(text, comment, r.run(line+" --duration 1s --warmup 0s --clients 16 --keys 1000"))
	default:
		o = r.run(line)
		r.check(text, comment, o)
	}
	return o
}

var anyNumber = regexp.MustCompile(`[0-9]([0-9.,]*[0-9])?`)

// checkOutput checks that a command has printed the lines that the page shows. Numbers and the width of columns may differ,
// and … stands for anything.
func (r *reader) checkOutput(text, shown string, o output) {
	r.t.Helper()
	plain := func(s string) string { return strings.Join(strings.Fields(anyNumber.ReplaceAllString(s, "0")), " ") }
	printed := strings.Split(o.Stdout+"\n"+o.Stderr, "\n")
	for line := range strings.Lines(shown) {
		want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(plain(line)), "…", ".*") + "$")
		if !slices.ContainsFunc(printed, func(s string) bool { return want.MatchString(plain(s)) }) {
			r.t.Errorf("%s: it does not print %q:\n%s%s", text, line, o.Stdout, o.Stderr)
		}
	}
}

// check compares what a command has printed with its comment.
func (r *reader) check(text, comment string, o output) {
	r.t.Helper()
	want := 0
	if strings.HasPrefix(comment, "fails") {
		want = 1
	}
	if o.Code != want {
		r.t.Errorf("%s: exit code %d\n%s%s", text, o.Code, o.Stdout, o.Stderr)
	}
	if m := revisionComment.FindStringSubmatch(comment); m != nil {
		if _, err := fmt.Sscanf(o.Stdout, "revision %s", new(string)); err != nil {
			r.t.Errorf("%s: it prints %q", text, o.Stdout)
		}
		r.revisions[m[1]] = strings.TrimSpace(strings.TrimPrefix(o.Stdout, "revision "))
	} else if strings.Contains(text, "kv get") && comment != "" && !strings.Contains(comment, " ") && strings.TrimSpace(o.Stdout) != comment {
		r.t.Errorf("%s: it prints %q", text, o.Stdout)
	}
}

// startTerminal runs a command in a terminal of its own, and returns the file with its output.
func (r *reader) startTerminal(line string) (log string) {
	r.t.Helper()
	log = filepath.Join(r.dir, fmt.Sprintf("terminal%d.log", r.typed))
	f, err := os.Create(log)
	if err != nil {
		r.t.Fatal(err)
	}
	defer f.Close()
	cmd := r.command("exec " + strings.TrimSuffix(line, "&"))
	cmd.Stdout, cmd.Stderr = f, f
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.terminals = append(r.terminals, cmd)
	return log
}

// closeTerminals presses Ctrl-C in all terminals.
func (r *reader) closeTerminals() {
	for _, cmd := range r.terminals {
		_ = cmd.Process.Signal(os.Interrupt)
	}
	for _, cmd := range r.terminals {
		hangs := time.AfterFunc(30*time.Second, func() {
			r.t.Errorf("%v does not stop", cmd.Args)
			_ = cmd.Process.Kill()
		})
		_ = cmd.Wait()
		hangs.Stop()
	}
}

// killTerminals kills what runs in all terminals.
func (r *reader) killTerminals() {
	for _, cmd := range r.terminals {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	r.terminals = nil
}

func (r *reader) startDemo() {
	r.t.Helper()
	log := r.startTerminal("kiloraft demo --shards 1")
	r.await("the demo", log, func() bool {
		_, endpoints, ok := strings.Cut(readFile(r.t, log), "export KILORAFT_ENDPOINTS=")
		r.demo, _, _ = strings.Cut(endpoints, "\n")
		return ok && strings.Contains(endpoints, "Ctrl-C")
	})
}

// imitateDemo starts the cluster that the demo does. Demos that start at the same time would race for their ports.
func (r *reader) imitateDemo() {
	r.t.Helper()
	r.typeLine("kiloraft start --insecure --store demo1 --listen 127.0.0.1:7400 --http 127.0.0.1:7401")
	r.typeLine("kiloraft start --insecure --store demo2 --listen 127.0.0.1:7402 --http 127.0.0.1:7403 --join 127.0.0.1:7400")
	r.typeLine("kiloraft start --insecure --store demo3 --listen 127.0.0.1:7404 --http 127.0.0.1:7405 --join 127.0.0.1:7400")
	r.typeLine("kiloraft init --endpoints 127.0.0.1:7400")
	r.typeLine("kiloraft status --wait --nodes 3")
}

// await waits until ready reports true. log is for the error.
func (r *reader) await(what, log string, ready func() bool) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ready(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatalf("%s is not ready:\n%s", what, bytes.TrimSpace([]byte(subprocess.Tail(log, 30))))
		}
	}
}
