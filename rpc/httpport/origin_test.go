package httpport

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

type originCase struct {
	url     string
	origins []string
	code    int
}

func checkOrigins(t *testing.T, guard func([]string, http.Handler) http.Handler, cases []originCase) {
	h := guard([]string{"node1.example"}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, c := range cases {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, c.url, nil)
		r.Header["Origin"] = c.origins
		if h.ServeHTTP(w, r); w.Code != c.code {
			t.Errorf("%s from %q: %d, want %d", c.url, c.origins, w.Code, c.code)
		}
	}
}

func TestPagesOfOtherSitesAreRefused(t *testing.T) {
	checkOrigins(t, SameOrigin, []originCase{
		{"https://node1.example:7400", []string{"https://node1.example:7400"}, 200},
		{"https://NODE1.example", []string{"https://node1.example"}, 200},
		{"https://node1.example:7400", []string{"https://other.example"}, 403},
		{"https://node1.example:7400", []string{"https://node1.example:7401"}, 403},
		{"https://node1.example:7400", []string{"http://node1.example:7400"}, 403},
		{"https://node1.example:7400", []string{"https://node1.example:7400", "https://other.example"}, 403},
		{"http://127.0.0.1:7400", []string{"null"}, 403},
		{"http://127.0.0.1:7400", []string{""}, 403},
	})
}

func TestReboundNamesAreRefused(t *testing.T) {
	checkOrigins(t, SameOrigin, []originCase{
		{"http://other.example:7400", []string{"http://other.example:7400"}, 403},
		{"http://127.0.0.1.other.example", []string{"http://127.0.0.1.other.example"}, 403},
		{"http://node1.example:7400", []string{"http://node1.example:7400"}, 200},
		{"http://localhost:7400", []string{"http://localhost:7400"}, 200},
		{"http://[::1]:7400", []string{"http://[::1]:7400"}, 200},
		{"https://balancer.example", []string{"https://balancer.example"}, 200},
		{"http://etcd.default.svc:2379", nil, 200}, // a program
	})
	checkOrigins(t, OwnHost, []originCase{{"http://other.example:7401", nil, 403}, {"http://127.0.0.1:7401", nil, 200}})
}
