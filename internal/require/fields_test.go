package require

import (
	"io"
	"testing"
)

type config struct {
	Hook  func()
	Count *int
	Out   io.Writer
	Names []string
}

func TestFields(t *testing.T) {
	for _, c := range []struct {
		config   config
		optional []string
		want     any
	}{
		{config{Hook: func() {}, Count: new(0), Out: io.Discard}, nil, nil},
		{config{Count: new(0)}, []string{"Hook", "Out"}, nil},
		{config{Count: new(0), Out: io.Discard}, nil, "require.config.Hook is required"},
		{config{}, []string{"Hook", "Out"}, "require.config.Count is required"},
		{config{}, []string{"Hook", "Count"}, "require.config.Out is required"},
	} {
		func() {
			defer func() {
				if got := recover(); got != c.want {
					t.Errorf("%+v with the optional fields %v: %v, want %v", c.config, c.optional, got, c.want)
				}
			}()
			Fields(c.config, c.optional...)
		}()
	}
}
