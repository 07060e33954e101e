package client

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestEndpointsAsPeopleTypeThem(t *testing.T) {
	typed := []string{"http://127.0.0.1:1/", " LOCALHOST:2, 127.0.0.1:1\r", ""}
	o := Options{Endpoints: slices.Clone(typed)}
	callers := o.Endpoints
	if err := o.setDialer(); err != nil || !slices.Equal(o.Endpoints, []string{"127.0.0.1:1", "localhost:2"}) || !slices.Equal(callers, typed) {
		t.Errorf("%q, %v; the caller has %q", o.Endpoints, err, callers)
	}
	for text, want := range map[string]string{"https://127.0.0.1:1": "needs TLS", "localhost": "is not host:port", ",\r": "are missing"} {
		var invalid *shard.InvalidError
		if _, err := Open(t.Context(), Options{Endpoints: []string{text}}); !errors.As(err, &invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestMalformedEndpointsAreSkipped(t *testing.T) {
	var log strings.Builder
	o := Options{Endpoints: []string{"nowhere", "127.0.0.1:1,127.0.0.1:port"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	if err := o.setDialer(); err != nil || !slices.Equal(o.Endpoints, []string{"127.0.0.1:1"}) {
		t.Errorf("%q, %v", o.Endpoints, err)
	}
	if got := log.String(); !strings.Contains(got, "nowhere") || !strings.Contains(got, "127.0.0.1:port") {
		t.Errorf("the log: %q", got)
	}
}
