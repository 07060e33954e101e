package load

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// mapStore is a store in memory.
type mapStore struct {
	sync.Map
	endpoints []string
	closed    bool
}

func (s *mapStore) Close() error {
	s.closed = true
	return nil
}

func (s *mapStore) Get(_ context.Context, key []byte, _ ...client.CallOption) (kv client.KeyValue, err error) {
	if _, ok := s.Load(string(key)); !ok {
		return kv, client.ErrNotFound
	}
	return kv, nil
}

func (s *mapStore) Put(_ context.Context, key, _ []byte, _ ...client.CallOption) (shard.Revision, error) {
	s.Store(string(key), true)
	return 1, nil
}

func (s *mapStore) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]shard.Revision, []error) {
	for _, p := range pairs {
		_, _ = s.Put(ctx, p.Key, p.Value)
	}
	return make([]shard.Revision, len(pairs)), make([]error, len(pairs))
}

func (s *mapStore) Scan(context.Context, client.ScanOptions) iter.Seq2[client.KeyValue, error] {
	return func(func(client.KeyValue, error) bool) {}
}

func TestTask(t *testing.T) {
	task := Task{Endpoints: []string{"a:1", "b:2"}, Servers: []int{os.Getpid()}, Folder: t.TempDir(), Workload: bench.Reads, Clients: 2, Keys: 100, ValueBytes: 10,
		Fill: true, Warmup: 10 * time.Millisecond, Duration: 100 * time.Millisecond}
	run := func(store *mapStore) (result Result) {
		t.Helper()
		text, err := json.Marshal(task)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := runTask(t.Context(), func(_ context.Context, t *Task) (Client, error) {
			store.endpoints = t.Endpoints
			return store, nil
		}, bytes.NewReader(text), &out); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(out.Bytes(), &result); err != nil {
			t.Fatal(err)
		}
		if !store.closed || strings.Join(store.endpoints, " ") != "a:1 b:2" {
			t.Errorf("closed: %v, endpoints: %v", store.closed, store.endpoints)
		}
		return result
	}
	r := run(&mapStore{})
	if r.Ops == 0 || r.Errors != 0 || r.OpsPerSec < float64(r.Ops) {
		t.Errorf("%+v", r)
	}
	task.Fill, task.Workload = false, bench.Get
	if r := run(&mapStore{}); r.Ops != 0 || r.Errors == 0 || len(r.FirstErrors) != 1 {
		t.Errorf("no key exists: %+v", r)
	}
}

func TestUsage(t *testing.T) {
	self := []int{os.Getpid()}
	before, err := ReadUsage(self)
	if err != nil {
		t.Fatal(err)
	}
	for began := cputest.Used(); cputest.Used()-began < 100*time.Millisecond; {
	}
	twice, err := ReadUsage(append(self, self...))
	if err != nil {
		t.Fatal(err)
	}
	if before.Memory < 1<<20 || twice.Memory < before.Memory*3/2 || twice.Since(before).CPU < before.CPU+20*time.Millisecond {
		t.Errorf("%+v, then twice: %+v", before, twice)
	}
	if _, err := ReadUsage([]int{-1}); err == nil {
		t.Error("there is no process -1")
	}
}
