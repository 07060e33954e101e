// Package gateway sends the same HTTP requests to a real etcd and to Kiloraft, and compares the answers.
// KILORAFT names the binary, and SUITES_BIN the folder of etcd.
package gateway

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// server is a running etcd or Kiloraft.
type server struct {
	url    string
	values map[string]string // by placeholder, such as $token
}

// pair is etcd and Kiloraft. Both get every request.
type pair struct {
	*testing.T
	etcd, kiloraft *server
	header         []string // names and values
}

func startPair(t *testing.T) pair {
	if os.Getenv("KILORAFT") == "" || os.Getenv("SUITES_BIN") == "" {
		t.Fatal("KILORAFT or SUITES_BIN is not set; run `make etcd-suites`")
	}
	etcd, kiloraft := "http://"+porttest.Reserve(t), porttest.Reserve(t)
	subprocess.StartInTest(t, subprocess.Command(t.Context(), filepath.Join(os.Getenv("SUITES_BIN"), "etcd"), "--data-dir", t.TempDir(),
		"--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--listen-peer-urls", "http://"+porttest.Reserve(t),
		"--log-level=error", "--heartbeat-interval=20", "--election-timeout=200"))
	subprocess.StartInTest(t, subprocess.Command(t.Context(), os.Getenv("KILORAFT"), "start", "--insecure", "--memory=64MiB", "--http=", "--store", t.TempDir(), "--listen", kiloraft))
	if text, err := subprocess.Command(t.Context(), os.Getenv("KILORAFT"), "init", "--endpoints", kiloraft, "--shards=2", "--timeout=1m").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	p := pair{T: t, etcd: &server{etcd, map[string]string{}}, kiloraft: &server{"http://" + kiloraft, map[string]string{}}}
	for _, s := range p.servers() {
		waittest.Until(t, s.url+" is ready", s.isReady)
	}
	return p
}

var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{}}

func (s *server) isReady() bool {
	r, err := client.Get(s.url + "/readyz")
	return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
}

func (p pair) servers() []*server { return []*server{p.etcd, p.kiloraft} }

func (p pair) run(name string, test func(pair)) {
	p.Run(name, func(t *testing.T) { test(pair{t, p.etcd, p.kiloraft, p.header}) })
}

// with returns a pair whose requests have one more header.
func (p pair) with(name, value string) pair {
	p.header = append(slices.Clip(p.header), name, value)
	return p
}

var inBase64 = regexp.MustCompile(`<([^<>]*)>`)

// expand replaces <text> by its base64 in quotes, and placeholders by their values.
func (s *server) expand(text string) string {
	for placeholder, value := range s.values {
		text = strings.ReplaceAll(text, placeholder, value)
	}
	return inBase64.ReplaceAllStringFunc(text, func(match string) string {
		return `"` + base64.StdEncoding.EncodeToString([]byte(match[1:len(match)-1])) + `"`
	})
}

func (p pair) send(s *server, method, path string, body io.Reader) *http.Response {
	p.Helper()
	request, err := http.NewRequestWithContext(p.Context(), method, s.url+path, body)
	if err != nil {
		p.Fatal(err)
	}
	for header := range slices.Chunk(p.header, 2) {
		request.Header.Set(header[0], s.expand(header[1]))
	}
	response, err := client.Do(request)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { _ = response.Body.Close() })
	return response
}

// answers are those of etcd and Kiloraft, as they were sent.
type answers struct {
	pair
	texts []string
}

func (p pair) post(code int, path, body string) answers {
	p.Helper()
	return p.ask(code, http.MethodPost, path, body)
}

// ask compares the whole answers to a request. Both must have the code.
func (p pair) ask(code int, method, path, body string) answers {
	p.Helper()
	a, what := answers{pair: p}, fmt.Sprintf("%s %s %.200s", method, path, body)
	for _, s := range p.servers() {
		response := p.send(s, method, path, strings.NewReader(s.expand(body)))
		text, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != code {
			p.Errorf("%s at %s: %s, want %d: %.500s, %v", what, s.url, response.Status, code, text, err)
		}
		if kind := response.Header.Get("Content-Type"); strings.HasPrefix(path, "/v3") && len(text) > 0 && kind != "application/json" {
			p.Errorf("%s at %s: Content-Type %q", what, s.url, kind)
		}
		a.texts = append(a.texts, string(text))
	}
	a.compare(what)
	return a
}

func (a answers) compare(what string) {
	a.Helper()
	if etcd, kiloraft := normalize(a.texts[0]), normalize(a.texts[1]); etcd != kiloraft {
		a.Errorf("%s\netcd:     %.2000s\nKiloraft: %.2000s", what, etcd, kiloraft)
	}
}

// keep gives a placeholder the value of a field, which each server has chosen by itself.
func (a answers) keep(placeholder, field string) {
	a.Helper()
	for i, s := range a.servers() {
		match := regexp.MustCompile(`"` + field + `":"([^"]*)"`).FindStringSubmatch(a.texts[i])
		if match == nil {
			a.Fatalf("%s has no %s", a.texts[i], field)
		}
		s.values[placeholder] = match[1]
	}
}

// ownFields have values that each cluster chooses by itself. Their presence and their types are compared.
var ownFields = []string{"cluster_id", "member_id", "raft_term", "revision", "create_revision", "mod_revision", "compact_revision", "rev", "token", "authRevision", "storage"}

// normalize returns the JSON values in text with sorted fields, or any other text with sorted lines. It leaves out the fields that
// errors have in addition for the clients of etcd 3.5.
func normalize(text string) string {
	var lines []string
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var value any
		if decoder.Decode(&value) != nil {
			return strings.Join(slices.Sorted(strings.Lines(text)), "")
		}
		mask(value)
		line, _ := json.Marshal(value)
		lines = append(lines, string(line))
	}
	return strings.Join(lines, "\n") + fmt.Sprintf(" and %d newlines", strings.Count(text, "\n"))
}

func mask(value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			mask(element)
		}
	case map[string]any:
		if message, ok := value["message"].(string); ok {
			value["message"] = strings.ReplaceAll(message, "\u00a0", " ") // protobuf chooses the space by the hash of the binary
			for _, added := range []string{"error", "grpc_code", "http_code", "http_status"} {
				delete(value, added)
			}
		}
		if value["compact_revision"] != nil { // etcd's header has no revision here
			delete(value["header"].(map[string]any), "revision")
		}
		for name, field := range value {
			if strings.HasPrefix(name, "response_") { // of an operation, whose header has only the revision in etcd
				header, _ := field.(map[string]any)["header"].(map[string]any)
				maps.DeleteFunc(header, func(name string, _ any) bool { return name != "revision" })
			}
			if mask(field); slices.Contains(ownFields, name) {
				value[name] = fmt.Sprintf("%T", field)
			}
		}
	}
}

// streams are the open responses of etcd and Kiloraft.
type streams struct {
	pair
	what  string
	lines []*bufio.Reader
}

func (p pair) open(path, body string) streams {
	p.Helper()
	open := streams{pair: p, what: path + " " + body}
	for _, s := range p.servers() {
		response := p.send(s, http.MethodPost, path, strings.NewReader(s.expand(body)))
		if response.StatusCode != http.StatusOK || !slices.Contains(response.TransferEncoding, "chunked") {
			p.Fatalf("%s at %s: %s, %v", open.what, s.url, response.Status, response.TransferEncoding)
		}
		open.lines = append(open.lines, bufio.NewReader(response.Body))
	}
	return open
}

// next compares the next lines, which must have a text.
func (s streams) next(text string) {
	s.Helper()
	a := answers{pair: s.pair}
	for _, lines := range s.lines {
		line, err := lines.ReadString('\n')
		if err != nil || !strings.Contains(line, text) {
			s.Fatalf("%s: %q, %v; want %s", s.what, line, err, text)
		}
		a.texts = append(a.texts, line)
	}
	a.compare(s.what)
}
