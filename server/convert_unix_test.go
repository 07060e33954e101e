//go:build unix

package server

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// A named pipe in place of Pebble's file of options holds the conversion.
func TestNodeIsLiveWhileItConvertsAndCanBeStopped(t *testing.T) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	cfg := Config{Store: t.TempDir(), Listen: porttest.Reserve(t), HTTP: porttest.Reserve(t), Insecure: true, Logger: slog.New(slog.DiscardHandler)}
	e, err := storage.Open(storage.Config{Dir: cfg.Store})
	check(err)
	b := e.NewBatch()
	b.PutIdentity(storage.Identity{Node: 1}) // has the same bytes in format 1
	check(errors.Join(e.Commit(b), e.Close()))
	formatFile, format1 := filepath.Join(cfg.Store, "KILORAFT"), "kiloraft store, format 1, ready\n"
	check(os.WriteFile(formatFile, []byte(format1), 0o600))
	options, err := filepath.Glob(filepath.Join(cfg.Store, "OPTIONS-*"))
	check(err)
	check(errors.Join(os.Remove(options[0]), syscall.Mkfifo(options[0], 0o600)))

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg) }()
	pipe, err := os.OpenFile(options[0], os.O_WRONLY, 0) // waits until the conversion opens it
	check(err)
	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		if code, _, err := getHTTP("http://"+cfg.HTTP+path, nil); err != nil || code != want {
			t.Errorf("%s answers %d, %v", path, code, err)
		}
	}
	stop()
	check(pipe.Close())
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the node ends with %v", err)
	}
	if text, _ := os.ReadFile(formatFile); string(text) != format1 {
		t.Errorf("the format file is %q", text)
	}
	if _, err := recovery.OpenOffline(cfg.Store); !errors.Is(err, storage.ErrOlder) || !strings.Contains(err.Error(), "run `kiloraft start` on this store") {
		t.Errorf("an offline command gets %v", err)
	}
}
