package process

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
)

func TestStoreKeyFileOfBothCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	key := strings.Repeat("aB", 32)
	err := os.Mkdir("d", 0o700)
	for name, content := range map[string]string{"keys": "\ufeff" + key + "\r\n", "d/keys": key, "short": key[1:],
		"named.yaml": "data-dir: d\nstore-key-file: keys", "null.yaml": "store-key-file:"} {
		err = errors.Join(err, os.WriteFile(name, []byte(content), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	const variable, encrypted, plain = "KILORAFT_STORE_KEY_FILE", "1 keys", "0 keys"
	for _, c := range []struct {
		only, args string
		env        map[string]string
		want       string
	}{
		{want: plain},
		{args: "--store-key-file keys", want: encrypted},
		{env: map[string]string{variable: "keys\r"}, want: encrypted},
		{args: "--store-key-file keys", env: map[string]string{variable: ""}, want: encrypted},
		{only: "etcd", args: "--config-file named.yaml", want: encrypted},
		{args: "--store-key-file=", env: map[string]string{variable: "keys"}, want: "is empty"},
		{env: map[string]string{variable: "\r"}, want: "is empty"},
		{only: "start", args: "--config null.yaml", want: "is empty"},
		{only: "etcd", args: "--config-file null.yaml", want: "is empty"},
		{only: "etcd", env: map[string]string{"ETCD_STORE_KEY_FILE": "keys"}, want: "rename it to " + variable},
		{args: "--store-key-file absent", want: "--store-key-file: open absent"},
		{args: "--store-key-file short", want: "line 1 has 63 hexadecimal digits"},
		{args: "--store-key-file d/keys", want: "is inside d"},
	} {
		for command, flags := range map[string]string{"start": " --insecure --store d ", "etcd": " --data-dir d "} {
			if c.only != "" && c.only != command {
				continue
			}
			started := ""
			r := clitest.Command{Env: c.env, Commands: withServer(func(_ context.Context, c server.Config) error {
				started = map[int]string{0: plain, 1: encrypted}[len(c.StoreKeys)]
				return nil
			})}.Run(t, strings.Fields(command+flags+c.args)...)
			if started != c.want && (started != "" || !strings.Contains(r.Stderr, c.want)) {
				t.Errorf("%s %s with %q: started with %q, want %q: %s", command, c.args, c.env, started, c.want, r.Stderr)
			}
		}
	}
}
