package commands

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/input"
)

func TestStrayFilesAmongTheContexts(t *testing.T) {
	address := serveCluster(t, 1, "prod-node")
	for name, stray := range map[string]struct {
		create func(path string) error
		says   string
	}{
		"large": {func(path string) error {
			return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, input.FileBytesMax+1))
		}, "larger than 1 MiB"},
		"pipe":      {func(path string) error { return syscall.Mkfifo(path, 0o600) }, "not a regular file"},
		"device":    {func(path string) error { return os.Symlink(os.DevNull, path) }, "not a regular file"},
		"directory": {func(path string) error { return os.MkdirAll(path+"/a", 0o700) }, "not a regular file"},
		"dangling":  {func(path string) error { return os.Symlink("missing", path) }, "link to a missing file"},
		"loop":      {func(path string) error { return os.Symlink(path, path) }, "symbolic links"},
	} {
		t.Run(name, func(t *testing.T) {
			config := t.TempDir()
			c := clitest.Command{Env: map[string]string{"XDG_CONFIG_HOME": config}}
			c.Run(t, "context", "save", "prod", "--endpoints", address).Succeeds(t)
			path := filepath.Join(config, "kiloraft", "contexts", name+".json")
			if err := stray.create(path); err != nil {
				t.Fatal(err)
			}
			r := c.Run(t, "context", "list")
			listed, warned := strings.Contains(r.Stdout, address), strings.Contains(r.Stderr, stray.says)
			if r.Code != cli.ExitDone || !listed || !warned {
				t.Errorf("%+v", r)
			}
			c.Run(t, "node", "list", "--context", name).Fails(t, cli.ExitUsage, path, stray.says, "move it")
		})
	}
}

func TestAContextMayBeALink(t *testing.T) {
	config := t.TempDir()
	c := clitest.Command{Env: map[string]string{"XDG_CONFIG_HOME": config}}
	c.Run(t, "context", "save", "prod", "--endpoints", serveCluster(t, 1, "prod-node")).Succeeds(t)
	if err := os.Symlink("prod.json", filepath.Join(config, "kiloraft", "contexts", "live.json")); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "node", "list", "--context", "live").Succeeds(t, "prod-node")
}
