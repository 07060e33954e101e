package input

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func TestClean(t *testing.T) {
	for text, want := range map[string]string{
		"a b": "a b", " a\t\r\n": "a", "\ufeffa\u00a0": "a", "/data\r/store\r": "/data/store", `"/data"` + "\r": "/data", `' a '`: "a",
		`"a","b"`: `"a","b"`, `"a`: `"a`, `"`: `"`, `it's`: `it's`, `""`: "", "\r": "",
	} {
		if got := Clean(text); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

func TestSplit(t *testing.T) {
	for _, text := range []string{"a,b", " a , b ,\r", ",a,,b", "a b", "a\r\nb\r\n", "a;b", `"a,b"`, `"a", "b"`} {
		if got := Split(text); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%q is %q", text, got)
		}
	}
}

func TestDigits(t *testing.T) {
	for text, want := range map[string]string{"12\r": "12", "18,204,551": "18204551", "1,5": "1,5", "0,500": "0,500", "1234,567": "1234,567"} {
		if got := Digits(text); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

func TestSizes(t *testing.T) {
	for want, texts := range map[int64][]string{
		0:             {"0", "0MiB", "0.0"},
		7:             {"7", "7B", "7b", "+7"},
		1000:          {"1kB", "1KB", "1e3"},
		1001:          {"1.001kB"},
		1024:          {"1KiB", "1Ki", "1k", "1K", "1kb"},
		512 << 20:     {"512MiB", "512Mi", "512m", "512mb", "512mib", "512MIB", "512 MiB", "512\u00a0MiB", " 512m\r", "0.5g", ".5Gi"},
		512e6:         {"512MB", "512 MB", "512M", "512e6"},
		3 << 29:       {"1.5GiB", "1.5g", "1536Mi"},
		2e9:           {"2G", "2GB", "2e9", "2E9"},
		1 << 40:       {"1TiB", "1t"},
		1e15:          {"1P"},
		math.MaxInt64: {"9223372036854775807"},
	} {
		for _, text := range texts {
			if got, err := ParseSize(text); got != want || err != nil {
				t.Errorf("%q is %d, %v; want %d", text, got, err, want)
			}
		}
	}
	for _, text := range []string{"", "MiB", "-1", "-1g", "1XiB", "1Mbit", "1iB", "nan", "inf", "1e30", "1e", "99999999TiB", "9223372036854775808", "0.5", "1,5GiB", "1,024MiB", "50%", "1g1m"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("%q was taken for %d bytes", text, got)
		}
	}
}

func TestDurations(t *testing.T) {
	for want, texts := range map[time.Duration][]string{
		0:                       {"0", "0s", "0d"},
		-time.Second:            {"-1s"},
		4100 * time.Microsecond: {"4.1ms", "4.1 ms", "4100 µs"},
		130 * time.Second:       {"2m10s", "2m 10s", "130S", " 130s\r", "2 min 10 sec"},
		36 * time.Hour:          {"36h", "1d12h", "1d 12h", "1.5d", "36 Hours", "1d+12h"},
		14 * day:                {"14d", "14D", "2w", "14 days", "14d0"},
	} {
		for _, text := range texts {
			if got, err := ParseDuration(text); got != want || err != nil {
				t.Errorf("%q is %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for _, text := range []string{"", "10", "1h30", "1 0s", "d", "1M", "1y", "-1d", "1d-1h", "1,5h", "1.2.3s", "106752d", "106751d 24h", "soon"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q was taken for %v", text, got)
		}
	}
}

func TestBooleans(t *testing.T) {
	for want, texts := range map[bool][]string{true: {"true", "TRUE", "True\r", "1", "T", "yes", "On"}, false: {"false", " False", "0", "f", "NO", "off"}} {
		for _, text := range texts {
			if got, err := ParseBool(text); got != want || err != nil {
				t.Errorf("%q is %t, %v", text, got, err)
			}
		}
	}
	for _, text := range []string{"", "2", "perhaps"} {
		if got, err := ParseBool(text); err == nil {
			t.Errorf("%q was taken for %t", text, got)
		}
	}
}

// FuzzValues checks that the canonical form of a value is read as that value, and that CR and blanks change nothing.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"", "1", "1.5GiB", "512m", "1e30", "0x1p20", "1K", "50MiB/s", "1d12h", "2m 10s", "-5s", "106751d23h", "yes", `"'1'"`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if clean := Clean(text); utf8.ValidString(text) && (Clean(clean) != clean || Clean(" "+text+"\r") != clean) {
			t.Fatalf("%q is %q, and then %q", text, clean, Clean(clean))
		}
		if n, err := ParseSize(text); err == nil {
			if again, err := ParseSize(FormatSize(n)); err != nil || n < 0 || again != n {
				t.Fatalf("%q is %d, and %q is %d, %v", text, n, FormatSize(n), again, err)
			}
		}
		if n, err := ParseRate(text); err == nil {
			if again, err := ParseRate(FormatSize(n) + "/s"); err != nil || n < 0 || again != n {
				t.Fatalf("%q is %d a second, and then %d, %v", text, n, again, err)
			}
		}
		if d, err := ParseDuration(text); err == nil {
			if again, err := ParseDuration(FormatDuration(d)); err != nil || again != d || d < 0 && !strings.Contains(text, "-") {
				t.Fatalf("%q is %v, and %q is %v, %v", text, d, FormatDuration(d), again, err)
			}
		}
		if on, err := ParseBool(text); err == nil {
			if again, err := ParseBool(strings.ToUpper(text)); err != nil || again != on {
				t.Fatalf("%q is %t, and in upper case %t, %v", text, on, again, err)
			}
		}
	})
}
