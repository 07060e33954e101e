package surface

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// addNode adds the settings, metrics and routes of a running node. It has certificates, because some metrics are about these.
func (t *tree) addNode(s sources) {
	certs, address, web := filepath.Join(t.TempDir(), "certs"), porttest.Reserve(t), porttest.Reserve(t)
	for _, create := range []string{"create-ca", "create-node 127.0.0.1", "create-client ops --admin"} {
		t.run(t.binary, append(strings.Fields("cert "+create), "--certs-dir", certs)...)
	}
	node := t.command(t.Context(), t.binary, "start", "--store", filepath.Join(t.TempDir(), "store"), "--memory", "32MiB",
		"--certs-dir", certs, "--listen", address, "--http", web)
	defer subprocess.StartInTest(t, node).Kill()
	ask := func(line string) string {
		return t.run(t.binary, append(strings.Fields(line), "--certs-dir", certs, "--endpoints", address, "--timeout", "1m")...)
	}
	if slices.Contains(t.lines, "command init") { // without it a start founds the cluster
		ask("init")
	}
	ask("status --wait")
	ask("kv put k v")
	var settings []struct{ Name, Kind string }
	if err := json.Unmarshal([]byte(ask("settings list -o json")), &settings); err != nil {
		t.Fatal(err)
	}
	for _, setting := range settings {
		t.add("setting", setting.Name, setting.Kind)
	}

	get := t.httpGetter(certs, web)
	_, metrics := get("/metrics")
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (kiloraft_\S+)`).FindAllStringSubmatch(metrics, -1) {
		t.add("metric", m[1])
	}
	for _, m := range s.find(``, `(?:NewDesc|\.gauge|\.counter)\("(kiloraft_[a-z_]+)"`) { // some appear only after a call
		t.add("metric", m[1])
	}
	for _, m := range s.find(``, `\.Handle(?:Func)?\("((?:[A-Z]+ )?(/[a-z][^"]*))"`) {
		// The query keeps profiles short.
		if code, _ := get(m[2] + "?seconds=1"); code != http.StatusNotFound {
			t.add("http", m[1])
		}
	}
}

// httpGetter returns a function that gets a path from the HTTP port, as the client ops.
func (t *tree) httpGetter(certs, address string) func(path string) (code int, body string) {
	ca, err := os.ReadFile(filepath.Join(certs, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	own, err := tls.LoadX509KeyPair(filepath.Join(certs, "client.ops.crt"), filepath.Join(certs, "client.ops.key"))
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	config.RootCAs.AppendCertsFromPEM(ca)
	web := &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	return func(path string) (int, string) {
		response, err := web.Get("https://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(body)
	}
}
