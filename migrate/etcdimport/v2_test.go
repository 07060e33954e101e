package etcdimport

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestKeysOfTheV2APIAreFound(t *testing.T) {
	for listing, want := range map[string]bool{
		`404 page not found`:    false,
		`{"node":{"dir":true}}`: false,
		`{"node":{"dir":true,"nodes":[{"key":"/a","dir":true}]}}`:                          false,
		`{"node":{"dir":true,"nodes":[{"key":"/a","dir":true,"nodes":[{"key":"/a/b"}]}]}}`: true,
	} {
		etcd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, listing)
		}))
		e := Etcd{Endpoints: []string{etcd.Listener.Addr().String()}, Timeout: time.Minute}
		if got := ServesV2Keys(t.Context(), e); got != want {
			t.Errorf("%s: %v", listing, got)
		}
		etcd.Close()
	}
}
