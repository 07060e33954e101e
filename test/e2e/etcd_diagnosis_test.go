package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestMemberTellsOnlyRootWhoCalls(t *testing.T) {
	dir, url, peer := t.TempDir(), "http://"+porttest.Reserve(t), porttest.Reserve(t)
	member := subprocess.StartInTest(t, subprocess.Command(t.Context(), binaryPath, "etcd", "--memory=64MiB",
		"--data-dir", dir, "--listen-client-urls", url, "--listen-peer-urls", "http://"+peer,
		"--enable-pprof", "--warning-apply-duration=1ns", "--warning-unary-request-duration=1h"))
	logs := func(phrases ...string) {
		t.Helper()
		if _, err := member.AwaitLog(time.Minute, phrases...); err != nil {
			t.Fatal(err)
		}
	}
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	call := func(want int, token, path, body string) string {
		t.Helper()
		q, _ := http.NewRequest(http.MethodPost, url+path, strings.NewReader(body))
		if token != "" {
			q.Header.Set("Authorization", token)
		}
		r, err := web.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body)
		if r.StatusCode != want {
			t.Fatalf("%s: %s, %.200q", path, r.Status, text)
		}
		return string(text)
	}
	logs("ready to serve")
	call(http.StatusOK, "", "/v3/kv/put", `{"key":"am9icy83","value":"Y2xhc3NpZmllZA=="}`)
	logs("request took too long", "KV/Put", "127.0.0.1:")

	login := func(name string) string { return `{"name":"` + name + `","password":"classified"}` }
	call(http.StatusOK, "", "/v3/auth/user/add", login("root"))
	call(http.StatusOK, "", "/v3/auth/user/add", login("tenant"))
	call(http.StatusOK, "", "/v3/auth/user/grant", `{"user":"root","role":"root"}`)
	call(http.StatusOK, "", "/v3/auth/enable", `{}`)
	call(http.StatusBadRequest, "", "/v3/auth/authenticate", `{"name":"tenant","password":"classified, too"}`)
	logs("Auth.UserAdd", "tenant")
	logs("authentication rejected", "tenant", "127.0.0.1:")
	call(http.StatusForbidden, "", "/debug/pprof/heap", "")
	for user, want := range map[string]int{"tenant": http.StatusForbidden, "root": http.StatusOK} {
		var answer struct{ Token string }
		_ = json.Unmarshal([]byte(call(http.StatusOK, "", "/v3/auth/authenticate", login(user))), &answer)
		call(want, answer.Token, "/debug/pprof/heap", "")
		call(want, answer.Token, "/console/api/Callers", "{}")
		if log := member.Log(); strings.Contains(log, "classified") || strings.Contains(log, answer.Token) ||
			strings.Contains(log, "jobs/7") {
			t.Errorf("the log has a secret:\n%s", log)
		}
	}
	top, err := subprocess.Command(t.Context(), binaryPath, "top", "--callers", "--since=1h", "--endpoints", peer,
		"--certs-dir", filepath.Join(dir, "member")).CombinedOutput()
	if !regexp.MustCompile(`127.0.0.1 +KV/Put +jobs/ +1 `).Match(top) {
		t.Errorf("%v: %s", err, top)
	}
}
