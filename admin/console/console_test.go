package console

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

// testConfig is that of a node that serves, and admits everybody.
func testConfig() Config {
	return Config{
		Started: func() error { return nil }, Calls: http.NotFoundHandler(), Node: func(context.Context) Node { return Node{ID: 2} },
		Identify: func(context.Context, string) (authn.Caller, error) { return authn.Trusted, nil },
		Admit:    func(context.Context, string, string) (authn.Caller, error) { return authn.Trusted, nil },
	}
}

// request passes a request to a console, without a socket. header has names and values.
func request(cfg Config, method, path string, header ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "http://localhost"+path, nil), httptest.NewRecorder()
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	New(cfg).ServeHTTP(w, r)
	return w
}

// served returns the responses for all files, by name.
func served(t *testing.T) map[string]*httptest.ResponseRecorder {
	all := map[string]*httptest.ResponseRecorder{}
	err := fs.WalkDir(files(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			all[name] = request(testConfig(), http.MethodGet, Path+name)
		}
		return err
	})
	if err != nil || len(all) == 0 {
		t.Fatalf("%d files, %v", len(all), err)
	}
	return all
}

func TestFilesAreServedWithTheirTypes(t *testing.T) {
	types := map[string]string{".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", "": "text/plain"}
	for name, w := range served(t) {
		want, _ := fs.ReadFile(files(), name)
		if kind := w.Header().Get("Content-Type"); w.Code != 200 || !bytes.Equal(w.Body.Bytes(), want) || !strings.HasPrefix(kind, types[path.Ext(name)]) {
			t.Errorf("%s: %d, %d bytes of %s", name, w.Code, w.Body.Len(), kind)
		}
	}
	for _, name := range []string{"missing.js", "third_party", "third_party/", "%2e%2e/console.go", "index.html/", "%00"} {
		if w := request(testConfig(), http.MethodGet, Path+name); w.Code != 404 {
			t.Errorf("%s: %d %.100s", name, w.Code, w.Body)
		}
	}
	if w := request(testConfig(), http.MethodPost, Path); w.Code != 405 {
		t.Errorf("a POST: %d", w.Code)
	}
}

func TestFilesAreCompressedForThoseWhoAsk(t *testing.T) {
	want, _ := fs.ReadFile(files(), "style.css")
	w := request(testConfig(), http.MethodGet, Path+"style.css", "Accept-Encoding", "gzip, deflate, br, zstd")
	size := w.Body.Len()
	r, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); !bytes.Equal(got, want) || size > len(want)/2 {
		t.Errorf("%d bytes have become %d, and then %d: %v", len(want), size, len(got), err)
	}
}

func TestEveryResponseHasTheHeaders(t *testing.T) {
	for _, route := range []string{"GET /console/", "GET /console/icon.svg", "GET /console/missing", "POST /console/api/WhoAmI", "POST /console/api/Status"} {
		method, path, _ := strings.Cut(route, " ")
		header := request(testConfig(), method, path).Header()
		for _, want := range []string{"Content-Security-Policy: default-src 'self'", "Content-Security-Policy: frame-ancestors 'none'",
			"Content-Security-Policy: require-trusted-types-for 'script'", "X-Content-Type-Options: nosniff", "Cache-Control: no-store"} {
			if name, value, _ := strings.Cut(want, ": "); !strings.Contains(header.Get(name), value) {
				t.Errorf("%s lacks %s", route, want)
			}
		}
	}
}

// The browser would refuse these too, but only when a user gets to them.
func TestScriptsMakeNoHTMLOfText(t *testing.T) {
	sinks := regexp.MustCompile(`\.(inner|outer)HTML\b|insertAdjacentHTML|createContextualFragment|setHTMLUnsafe|DOMParser|document\.write|\.srcdoc|\beval\(|new Function|createPolicy`)
	for name, w := range served(t) {
		if sink := sinks.FindString(w.Body.String()); sink != "" && path.Ext(name) == ".js" {
			t.Errorf("%s uses %s", name, sink)
		}
	}
}

// The pages have no build step that would notice a wrong name.
func TestScriptsNameFilesAndMethodsThatExist(t *testing.T) {
	imports, calls := regexp.MustCompile(`'(\.{1,2}/[\w./-]+\.js)'`), regexp.MustCompile(`\bcall\('(\w+)'`)
	methods := map[string]bool{"WhoAmI": true, "Doctor": true, "List": true, "Versions": true, "Outages": true}
	for _, route := range Routes() {
		methods[path.Base(route.Path)] = true
	}
	all := served(t)
	for name, w := range all {
		for _, match := range imports.FindAllStringSubmatch(w.Body.String(), -1) {
			if all[path.Join(path.Dir(name), match[1])] == nil {
				t.Errorf("%s imports %s, which does not exist", name, match[1])
			}
		}
		for _, match := range calls.FindAllStringSubmatch(w.Body.String(), -1) {
			if !methods[match[1]] {
				t.Errorf("%s calls %s, which does not exist", name, match[1])
			}
		}
	}
}

func TestEveryMethodOfClusterHasARoute(t *testing.T) {
	want := len(pb.Cluster_ServiceDesc.Methods) + len(pb.Cluster_ServiceDesc.Streams) + len(pb.Diagnosis_ServiceDesc.Methods)
	if got := len(Routes()); got != want {
		t.Errorf("%d routes for %d methods", got, want)
	}
}

func TestWhoAmISaysWhyTheNodeCannotTell(t *testing.T) {
	starting, cutOff, stale := testConfig(), testConfig(), testConfig()
	starting.Started = func() error { return errors.New("it starts") }
	cutOff.Node = func(context.Context) Node { return Node{ID: 2, CutOff: errors.New("no majority")} }
	stale.Identify = func(ctx context.Context, _ string) (authn.Caller, error) {
		<-ctx.Done()
		return authn.Caller{}, status.FromContextError(ctx.Err()).Err()
	}
	for want, cfg := range map[string]Config{
		`"not_ready":"it starts","auth_enabled":false,"undecided":true,"admitted":false`:   starting,
		`"not_ready":"no majority","auth_enabled":false,"undecided":false,"admitted":true`: cutOff,
		`is unreachable","auth_enabled":false,"undecided":true,"admitted":false`:           stale,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if w := request(cfg, http.MethodPost, apiPath+"WhoAmI"); w.Code != 200 || !strings.Contains(w.Body.String(), want) || time.Since(began) > 2*time.Second {
				t.Errorf("after %v: %d %s, want %s", time.Since(began), w.Code, w.Body, want)
			}
		})
	}
	for _, name := range []string{"Status", "Doctor"} {
		if w := request(starting, http.MethodPost, apiPath+name); w.Code != 503 || !strings.Contains(w.Body.String(), "it starts") {
			t.Errorf("%s of a node that starts: %d %s", name, w.Code, w.Body)
		}
	}
}
