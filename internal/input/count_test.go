package input

import (
	"strconv"
	"testing"
)

func TestParseCountAndRequestRate(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, " 1,000,000 ": 1e6, "1_000": 1000, "1e6": 1e6, "50k": 50_000, "1.1 M": 1_100_000, "2G": 2e9, "010": 10,
		"9223372036854775807": 1<<63 - 1} {
		if got, err := ParseCount(text); got != want || err != nil {
			t.Errorf("the count %q is %d, %v", text, got, err)
		}
		if got, err := ParseRequestRate(text + "/s"); got != want || err != nil {
			t.Errorf("the rate %q is %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-1", "0.5", "1,5", "100m", "1MiB", "10MB/s", "60/min", "0x10", "1e99", "9223372036854775808", "k"} {
		if got, err := ParseRequestRate(text); err == nil {
			t.Errorf("%q is read as %d", text, got)
		}
	}
}

func FuzzParseCount(f *testing.F) {
	f.Add("1.5k")
	f.Add("1_000e2/s")
	f.Fuzz(func(t *testing.T, text string) {
		n, err := ParseRequestRate(text)
		if again, _ := ParseCount(strconv.FormatInt(n, 10)); err == nil && (n < 0 || again != n) {
			t.Errorf("%q is read as %d, and that as %d", text, n, again)
		}
	})
}

func FuzzParseNumber(f *testing.F) {
	f.Add("-1.5k")
	f.Add("010e-1")
	f.Fuzz(func(t *testing.T, text string) {
		number, err := ParseNumber(text)
		if whole, notWhole := ParseInteger(text); notWhole == nil {
			if want, _ := whole.Float64(); err != nil || number != want {
				t.Errorf("%q is the integer %v, and the number %v, %v", text, whole, number, err)
			}
		}
	})
}

func TestNumbersAreDecimal(t *testing.T) {
	for text, want := range map[string]float64{"010": 10, "08": 8, "+5": 5, "-1,000": -1000, "-2k": -2000,
		"1e+06": 1e6, "2.0": 2, "0.1": 0.1, "010.5": 10.5, ".5": 0.5, "1e-3": 0.001, "1.000k": 1000} {
		if got, err := ParseNumber(text); got != want || err != nil {
			t.Errorf("the number %q is %v, %v", text, got, err)
		}
		n, err := ParseInteger(text)
		if whole := want == float64(int64(want)); whole != (err == nil) || (whole && n.Int64() != int64(want)) {
			t.Errorf("the integer %q is %v, %v", text, n, err)
		}
	}
	for _, text := range []string{"0x10", "0b1", "0o7", "0x1p4", "NaN", "Inf", "1/2", "5.000", "0,5", ".", "-"} {
		if got, err := ParseNumber(text); err == nil {
			t.Errorf("%q is read as %v", text, got)
		}
	}
	for text, want := range map[string]int64{"010": 10, "1,024": 1024, "1_024": 1024, "0x1p4": 0, "1,500GB": 0} {
		if got, err := ParseSize(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("the size %q is %d, %v", text, got, err)
		}
	}
}
