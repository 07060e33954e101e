package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server"
)

// startConfig runs `start`, and returns the configuration that the server gets.
func startConfig(t *testing.T, env map[string]string, args ...string) (server.Config, result) {
	t.Helper()
	var got server.Config
	c := command{env: env, start: func(_ context.Context, c server.Config) error { got = c; return nil }}
	r := c.run(t, append([]string{"start"}, args...)...)
	got.Logger = nil
	return got, r
}

func TestEndpointsAsPeopleTypeThem(t *testing.T) {
	one := serveFake(t, &fakeCluster{status: func() (*kiloraftpb.StatusResponse, error) { return healthyStatus(), nil }})
	for _, text := range []string{"http://" + one, "HTTP://" + one + "/", one + ",", one + "\r", one + " " + one, `"` + one + `"`, strings.Replace(one, "127.0.0.1", "LOCALHOST", 1)} {
		if r := (command{}).run(t, "status", "--endpoints", text); r.code != exitDone {
			t.Errorf("--endpoints %q: %+v", text, r)
		}
		env := map[string]string{"KILORAFT_ENDPOINTS": text, "KILORAFT_TIMEOUT": "1 min\r", "KILORAFT_OUTPUT": "JSON\r", "KILORAFT_CERTS_DIR": "\r", "KILORAFT_CLIENT": " "}
		if r := (command{env: env}).run(t, "status"); r.code != exitDone || !strings.HasPrefix(r.stdout, "{") {
			t.Errorf("KILORAFT_ENDPOINTS=%q: %+v", text, r)
		}
	}
}

// An address that asks for TLS never gets plaintext.
func TestHTTPSNeedsCertificates(t *testing.T) {
	for _, line := range []string{"status --endpoints", "import etcd --snapshot f --into", "debug recover --store d --lost 1 --join",
		"start --insecure --store d --listen", "start --insecure --store d --advertise", "start --insecure --store d --join"} {
		r := command{}.run(t, append(strings.Fields(line), "https://127.0.0.1:1")...)
		if r.code != exitUsage || !strings.Contains(r.stderr, "https://127.0.0.1:1 needs TLS: give --certs-dir") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

// Each flag of start means the same from a file with CRLF, with blanks, and with quotes that no shell has removed.
func TestStartIgnoresWhatSurroundsAValue(t *testing.T) {
	values := map[string]string{"store": "here", "certs-dir": "certs", "insecure": "false", "memory": "256MiB", "listen": "0.0.0.0:9000", "advertise": "n1:9000",
		"http": "0.0.0.0:9001", "join": "n1:9000,n2:9000", "log-level": "error", "locality": "region=eu,zone=a", "initial-shards": "2"}
	var want string
	for _, form := range []string{"%s", "%s\r", " %s \r\n", "\ufeff%s", "\"%s\"\r"} {
		env, args := map[string]string{}, []string{}
		for flag, value := range values {
			env[envName(flag)] = fmt.Sprintf(form, value)
			args = append(args, "--"+flag+"="+fmt.Sprintf(form, value))
		}
		fromEnv, r := startConfig(t, env)
		fromArgs, _ := startConfig(t, nil, args...)
		if want == "" {
			want = fmt.Sprintf("%#v", fromEnv)
		}
		if r.code != exitDone || fmt.Sprintf("%#v", fromEnv) != want || fmt.Sprintf("%#v", fromArgs) != want {
			t.Errorf("%q: %+v\nvariables %#v\nflags     %#v\nwant      %s", form, r, fromEnv, fromArgs, want)
		}
	}
}

// A node finds itself in --join by the text of its address.
func TestStartSpellsAddressesOneWay(t *testing.T) {
	c, r := startConfig(t, nil, "--store", "d", "--certs-dir", "c", "--listen", ":7400", "--http", "https://0.0.0.0:7401/", "--advertise", "N1.example.org:7400",
		"--join", "https://n1.example.org:7400, N2.example.org:7400,", "--join", "n2.example.org:7400", "--locality", "region=eu,zone=a,")
	if c.Listen != "0.0.0.0:7400" || c.HTTP != "0.0.0.0:7401" || c.Advertise != "n1.example.org:7400" || c.Locality != "region=eu,zone=a" ||
		!slices.Equal(c.Join, []string{"n1.example.org:7400", "n2.example.org:7400"}) {
		t.Errorf("%+v: %+v", r, c)
	}
}

func TestSizesOfOtherTools(t *testing.T) {
	for text, want := range map[string]int64{"512m": 512 << 20, "2g": 2 << 30, "512Mi": 512 << 20, "2G": 2e9, "1e9": 1e9, "1.5GiB": 3 << 29, "512 MB": 512e6} {
		if c, r := startConfig(t, nil, "--insecure=yes", "--store", "d", "--memory", text); c.MemoryBytes != want {
			t.Errorf("--memory %q is %d, want %d: %+v", text, c.MemoryBytes, want, r)
		}
	}
}

// Earlier releases took the CR of a variable for a part of the store's name.
func TestStoreUnderANameWithCR(t *testing.T) {
	for _, c := range []struct {
		typed  string
		stores []string
		want   string // the store that the node gets; "": it does not start
		says   string
	}{
		{typed: "n1\r", want: "n1"},
		{typed: "n1\r", stores: []string{"n1"}, want: "n1"},
		{typed: "a\r/n1", stores: []string{"a/n1"}, want: "a/n1"},
		{typed: "n1\r", stores: []string{"n1\r"}, want: "n1\r", says: `rename it to "n1"`},
		{typed: "n1 ", stores: []string{"n1 "}, want: "n1 ", says: `rename it to "n1"`},
		{typed: "n1/\r", stores: []string{"n1/\r"}, want: "n1/\r", says: `"n1/\r"`},
		{typed: "n1\r", stores: []string{"n1", "n1\r"}, says: `both "n1\r" and "n1"`},
		{typed: "n1", stores: []string{"n1\r"}, says: `"n1\r" has one`},
		{typed: "n1", stores: []string{"n1/\r"}, says: `"n1/\r" has one`},
		{typed: "a/n1", stores: []string{"a\r/n1"}, says: `"a\r/n1" has one`},
		{typed: "n1", stores: []string{"n1", "n1\r"}, want: "n1", says: `"n1\r" has another store`},
		{typed: "~/n1", want: "/home/k/n1"},
		{typed: "~/n1", stores: []string{"~/n1"}, want: "~/n1", says: "rename it"},
	} {
		t.Chdir(t.TempDir())
		for _, dir := range c.stores {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "KILORAFT"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, r := startConfig(t, map[string]string{"KILORAFT_STORE": c.typed, "HOME": "/home/k"}, "--insecure")
		if got.Store != c.want || (r.code == exitDone) != (c.want != "") || !strings.Contains(r.stderr, c.says) || c.says == "" && r.stderr != "" {
			t.Errorf("%q with the stores %q: the node gets %q, %+v; want %q and %q", c.typed, c.stores, got.Store, r, c.want, c.says)
		}
	}
}

func TestAcceptLossFindsTheStoreAsStartDoes(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("n1\r", 0o700), os.WriteFile("n1\r/KILORAFT", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	a := &app{stderr: io.Discard}
	if err := a.acceptLoss(t.Context(), "n1", true); err == nil || !strings.Contains(err.Error(), `"n1\r" has one`) {
		t.Error(err)
	}
}

func TestTxnFromWindows(t *testing.T) {
	inUTF16 := func(text string) string {
		b, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
		return string(b)
	}
	for _, text := range []string{"then\r\n\tput größe 1\r\n", `{"then": [{"kind": "put", "key": "größe", "value": "1"}]}` + "\r\n"} {
		for _, content := range []string{"\ufeff" + text, inUTF16(text), strings.ReplaceAll(text, "\n", "")} {
			batch, err := parseTxn([]byte(content))
			if err != nil || len(batch.Then) != 1 || string(batch.Then[0].Key) != "größe" || string(batch.Then[0].Value) != "1" {
				t.Errorf("%q is %+v, %v", content, batch, err)
			}
		}
	}
}

func TestKeysAndValuesAreExactBytes(t *testing.T) {
	const key, value = " K\r", "\ufeff \"v\"\r\n"
	file := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(file, []byte(value), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range [][]string{{value}, {"--value-file", "-"}, {"--value-file", file + "\r"}} {
		c := command{client: newFakeClient(), stdin: value}
		c.run(t, append([]string{"kv", "put", key}, source...)...)
		if r := c.run(t, "kv", "get", key); r.stdout != value {
			t.Errorf("%q: %+v", source, r)
		}
		if r := c.run(t, "kv", "get", "K"); r.code != exitNotFound {
			t.Errorf("%q: %+v", source, r)
		}
		if r := c.run(t, "kv", "cas", key, "new", "--if-value", value); r.code != exitDone {
			t.Errorf("%q: %+v", source, r)
		}
	}
}

func TestCertCommandsIgnoreWhatSurroundsAValue(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, args := range [][]string{
		{"create-ca", "--valid-for", "52 weeks", "--certs-dir", "ca\r"},
		{"create-node", "n1,", "n2,10.0.0.1\r", "--ca-dir", "ca\r", "--certs-dir", " node"},
		{"create-client", "app\r", "--ca-dir", "ca", "--certs-dir", "node"},
	} {
		if r := (command{}).run(t, append([]string{"cert"}, args...)...); r.code != exitDone || args[0] == "create-node" && !strings.Contains(r.stdout, "n1, n2, 10.0.0.1\n") {
			t.Errorf("%q: %+v", args, r)
		}
	}
	for _, file := range []string{"ca/ca.key", "node/node.crt", "node/client.app.crt"} {
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	}
}

// Nodes of earlier releases read only the canonical form.
func TestSettingsAreSentInCanonicalForm(t *testing.T) {
	address := serveFake(t, &fakeCluster{setSetting: func(q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
		return &kiloraftpb.SetSettingResponse{Setting: &kiloraftpb.Setting{Name: q.GetName(), Value: q.GetValue()}}, nil
	}})
	for _, c := range []struct{ name, text, want string }{
		{"split.size", "1.5g\r", "split.size is now 1536MiB;"}, {"KV.Retention", "2 hours", "kv.retention is now 2h;"},
		{"placement.paused", "on", "placement.paused is now true;"}, {"of.a.newer.node", "Some\r", "of.a.newer.node is now Some;"},
	} {
		if r := (command{}).run(t, "settings", "set", c.name, c.text, "--endpoints", address); !strings.HasPrefix(r.stdout, c.want) {
			t.Errorf("%s %q: %+v", c.name, c.text, r)
		}
	}
}
