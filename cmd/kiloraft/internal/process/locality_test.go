package process

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestALocalityWithoutAValueIsNone(t *testing.T) {
	var logged strings.Builder
	log := slog.New(slog.NewTextHandler(&logged, nil))
	if l, err := parseLocality("zone=", log); l != "" || err != nil || !strings.Contains(logged.String(), "WARN") {
		t.Errorf("%q, %v, and the log %q", l, err, &logged)
	}
	if l, err := parseLocality("region=eu,zone=", log); err == nil {
		t.Errorf("half a locality is read as %q", l)
	}
}

func FuzzParseLocality(f *testing.F) {
	f.Add("zone=")
	f.Add(" region=eu, zone=a,")
	f.Fuzz(func(t *testing.T, text string) {
		l, err := parseLocality(text, slog.New(slog.DiscardHandler))
		if err != nil {
			return
		}
		if again, err := shard.ParseLocality(string(l)); err != nil || again != l {
			t.Errorf("%q became %q, %v", l, again, err)
		}
	})
}
