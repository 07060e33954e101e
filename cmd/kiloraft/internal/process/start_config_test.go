package process

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

func configFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFlagsAndVariablesGoBeforeTheFile(t *testing.T) {
	file := configFile(t, "\ufeff---\r\n# a node\r\nstore: file\r\nCerts_Dir: certs\r\n--memory: 256Mi\r\nlisten: :9000\r\n"+
		"advertise: &n1 n1:9000\r\nhttp: ''\r\njoin:\r\n- *n1\r\n- n2:9000\r\nlocality:\r\ninsecure: no\r\n---\r\n")
	env := map[string]string{"KILORAFT_CONFIG": file, "KILORAFT_STORE": "variable", "KILORAFT_MEMORY": "1GiB"}
	c, r := startConfig(t, env, "--store", "flag")
	got := append([]string{c.Store, c.CertsDir, c.Listen, c.Advertise, c.HTTP}, c.Join...)
	want := []string{"flag", "certs", "0.0.0.0:9000", "n1:9000", "", "n1:9000", "n2:9000"}
	if !slices.Equal(got, want) || c.MemoryBytes != 1<<30 || c.HTTPOptional {
		t.Errorf("%+v: %+v", r, c)
	}
	_, r = startConfig(t, nil, "--config", configFile(t, "# nothing\n"), "--store", "d", "--insecure")
	r.Succeeds(t)
}

func TestBadConfigFileNamesItsLine(t *testing.T) {
	for content, want := range map[string]string{
		"stroe: d":                 `line 2: "stroe" is not a flag`,
		"endpoints: a:1":           `line 2: "endpoints" is not a flag`,
		"config: other.yaml":       `line 2: "config" is not a flag`,
		"kv.retention: 1h":         "`kiloraft settings set`",
		"Insecure: true":           `line 2: "insecure" is already in line 1`,
		"memory: much":             `line 2: invalid argument "much"`,
		"locality: {zone: a}":      `line 2: "locality" must be a value`,
		"\tstore: d":               "line 2: ",
		"store: gr\xf6\xdfe":       "line 2 is not UTF-8; save it as UTF-8",
		"---\nstore: d":            "line 2: a second document",
		"store: d\nmemory: 1KiB":   "node.yaml, line 3)",
		strings.Repeat("#", 1<<20): "larger than 1 MiB",

		strings.Repeat("a: b\n", 128):                           "more than 128 keys",
		"join: [&a " + strings.Repeat("a", 1<<19) + ", *a, *a]": "with its aliases",
	} {
		_, r := startConfig(t, nil, "--config", configFile(t, "insecure: true\n"+content))
		r.Fails(t, cli.ExitUsage, "node.yaml", want)
	}
	_, r := startConfig(t, nil, "--config", configFile(t, "store=d"))
	r.Fails(t, cli.ExitUsage, "line 1: expected the name of a flag")
	_, r = startConfig(t, nil, "--config", filepath.Join(t.TempDir(), "absent"))
	r.Fails(t, cli.ExitUsage, "--config: ", "absent")
}

func TestLogInJSONEndsWithTheError(t *testing.T) {
	cluster := shard.ClusterID{1}
	c := clitest.Command{Commands: withServer(func(_ context.Context, c server.Config) error {
		c.Logger.Info("a\nb", "cluster", cluster, "after", time.Second, "node", shard.NodeID(2), "err", errors.New("e"))
		return errors.New("broken")
	})}
	r := c.Run(t, "start", "--insecure", "--store", "d", "--log-format", "json")
	var records []map[string]any
	for line := range strings.Lines(r.Stderr) {
		records = append(records, nil)
		if err := json.Unmarshal([]byte(line), &records[len(records)-1]); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
	}
	logged, last := records[len(records)-2], records[len(records)-1]
	if logged["msg"] != "a\nb" || logged["cluster"] != cluster.String() || logged["after"] != "1s" || logged["node"] != "2" ||
		logged["err"] != "e" || last["level"] != "ERROR" || last["msg"] != "kiloraft: start: broken" {
		t.Errorf("the log is %s", r.Stderr)
	}
}
