package rollcall

import (
	"strings"
	"testing"
)

func TestParseTrust(t *testing.T) {
	for text, want := range map[string]Trust{"never": Never, "Always": Always, " always\n": Always} {
		if got, err := ParseTrust(text); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "true", "distant-writes"} {
		if _, err := ParseTrust(text); err == nil || !strings.Contains(err.Error(), TrustValues) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParseTrust(f *testing.F) {
	f.Add(" Always")
	f.Fuzz(func(t *testing.T, text string) {
		trust, _ := ParseTrust(text)
		if again, err := ParseTrust(trust.String()); again != trust || err != nil {
			t.Errorf("%v has become %v, %v", trust, again, err)
		}
	})
}
