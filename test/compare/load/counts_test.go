package load

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

func TestCountersCoverOnlyTheMeasuredPuts(t *testing.T) {
	store := &countedPuts{Client: &mapStore{}}
	store.answered.Store(7)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "# TYPE puts_total counter\nputs_total %d\nkeys 5\ncalls_total{a=\"b\"} 1\n", store.answered.Load())
	}))
	defer server.Close()
	task := Task{Folder: t.TempDir(), Workload: bench.Put, Clients: 1, Keys: 100, Duration: time.Hour, Puts: 500,
		Metrics: []string{server.URL, server.URL}}
	r, err := task.measure(t.Context(), store)
	if err != nil || r.Ops != 500 || !maps.Equal(r.Counters, map[string]float64{"puts_total": 1000}) {
		t.Errorf("%+v, %v", r, err)
	}
}
