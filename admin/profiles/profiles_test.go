package profiles

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	_ "net/http/pprof" // the model
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func get(h http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/"+path, nil))
	return w
}

func TestAnswersAreThoseOfTheStandardLibrary(t *testing.T) {
	cputest.Long(t)
	const gzip = "\x1f\x8b"
	for path, phrase := range map[string]string{
		"": "heap?debug=1", "cmdline": "profiles.test", "heap?gc=1": gzip, "heap?debug=1": "# HeapAlloc",
		"goroutine?debug=2": "[running]", "profile?seconds=1": gzip, "trace?seconds=0.01": "go 1.",
		"none": "", "heap?seconds=x": "seconds", "heap?seconds=1&debug=1": "debug",
		fmt.Sprintf("symbol?0+%#x", reflect.ValueOf(Handler).Pointer()): "profiles.Handler\n",
	} {
		got, want := get(Handler(), path), get(http.DefaultServeMux, path)
		if got.Code != want.Code || got.Header().Get("Content-Type") != want.Header().Get("Content-Type") ||
			!strings.Contains(got.Body.String(), phrase) || !strings.Contains(want.Body.String(), phrase) {
			t.Errorf("%s: %d %v %.80q, want %d %v %q", path, got.Code, got.Header(), got.Body, want.Code, want.Header(), phrase)
		}
	}
}

var custom = pprof.NewProfile("custom")

func TestADifferenceLacksWhatWasThereBefore(t *testing.T) {
	custom.Add(t, 0)
	defer custom.Remove(t)
	for path, samples := range map[string]int{"custom": 1, "custom?seconds=0.01": 0} {
		if p, err := profile.Parse(get(Handler(), path).Body); err != nil || len(p.Sample) != samples {
			t.Errorf("%s: %v, %v", path, p, err)
		}
	}
}
