package embedded

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"go.uber.org/goleak"
	"google.golang.org/grpc/encoding"

	"github.com/kiloraft/kiloraft/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var key = []byte("key")

func TestStoresOfParallelTestsAreApart(t *testing.T) {
	for range 4 {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			swap, err := ForTest(t).Client().CompareAndSwap(t.Context(), key, client.IfAbsent(), []byte("v"))
			if err != nil || !swap.Swapped {
				t.Errorf("%+v, %v", swap, err)
			}
		})
	}
}

func TestKeysOutliveAStoreAndItsPort(t *testing.T) {
	cfg := Config{Dir: t.TempDir()}
	for want := range uint64(2) {
		starting, cancel := context.WithCancel(t.Context())
		n, err := Start(starting, cfg)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), cfg.Dir) {
			t.Errorf("a second store in the folder: %v", err)
		}
		_, putErr := n.Client().Put(t.Context(), key, nil)
		kv, err := n.Client().Get(t.Context(), key)
		if err := errors.Join(putErr, err, n.Err(), n.Close(), n.Close()); err != nil || kv.Version != want+1 {
			t.Errorf("start %d: %+v, %v", want+1, kv, err)
		}
	}
}

// Every part of a store refers to its logger's handler.
func TestClosedStoreIsCollected(t *testing.T) {
	log := new(strings.Builder)
	n, err := Start(t.Context(), Config{Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	_, err = n.Client().Put(t.Context(), key, nil)
	if err := errors.Join(err, n.Close()); err != nil {
		t.Fatal(err)
	}
	held := weak.Make(log)
	for attempts := 0; held.Value() != nil; attempts++ {
		if attempts == 50 {
			t.Fatal("a closed store stays in memory")
		}
		time.Sleep(100 * time.Millisecond)
		runtime.GC()
	}
}

func TestStartSaysWhyItFails(t *testing.T) {
	for want, cfg := range map[string]Config{
		"Config.Dir": {},
		"16 MiB":     {Dir: t.TempDir(), MemoryBytes: -1 << 20},
		"loopback":   {Dir: t.TempDir(), Listen: "0.0.0.0:0"},
		"is taken":   {Dir: t.TempDir(), Listen: ForTest(t).Endpoints()[0]},
	} {
		if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want an error with %q", cfg, err, want)
		}
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Start(canceled, Config{Dir: t.TempDir()}); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
}

func TestCodecOfTheProcessIsGRPCs(t *testing.T) {
	if codec := reflect.TypeOf(encoding.GetCodecV2("proto")).String(); !strings.HasPrefix(codec, "*proto.") {
		t.Errorf("the codec is %s", codec)
	}
}

func BenchmarkStartAndPut(b *testing.B) {
	for b.Loop() {
		n := ForTest(b)
		if _, err := n.Client().Put(b.Context(), key, nil); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		_ = n.Close() // ForTest reports its error
		b.StartTimer()
	}
}

func TestAStorePublishesNoRoute(t *testing.T) {
	ForTest(t)
	for _, path := range []string{"/", "/debug/pprof/", "/debug/pprof/profile", "/metrics"} {
		if _, route := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, path, nil)); route != "" {
			t.Errorf("the program serves %s", route)
		}
	}
}
