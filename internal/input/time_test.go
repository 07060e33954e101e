package input

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func nowInBerlin(t testing.TB) time.Time {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 3, 1, 15, 15, 0, 0, berlin)
}

func TestParseTime(t *testing.T) {
	now := nowInBerlin(t)
	for want, texts := range map[string][]string{
		"2026-03-01T14:05:00Z": {
			"2026-03-01T14:05:00Z", "2026-03-01t14:05:00z", "2026-03-01T14:05Z", "2026-03-01 14:05 UTC", "2026-03-01 14:05:00 utc", "2026-3-1 14:05GMT",
			"2026-03-01T15:05:00+01:00", "2026-03-01 15:05 +0100", "2026-03-01 15:05+01", "2026-03-01 15:05 UTC+1", "2026-03-01 19:35 +05:30", "2026-03-01 9:05 -05:00",
			"2026-03-01 09:05 \u221205:00", "2026-03-01 15:05:00 +0100 CET", "2026-03-01 17:05:00 +0300 +03", "2026/03/01 14:05:00 UTC", "2026-03-01 2:05 pm UTC",
			"Sun Mar  1 14:05:00 UTC 2026", "Sun Mar  1 15:05:00 CET 2026", "Sun Mar  1 17:05:00 +03 2026", "Sun Mar  1 02:05:00 PM UTC 2026", "Sun  1 Mar 14:05:00 GMT 2026",
			"Sun 01 Mar 2026 03:05:00 PM CET", "Sun, 01 Mar 2026 15:05:00 +0100", "Sun Mar 1 15:05:00 2026 +0100", "Mar 1, 2026, 2:05\u202fPM UTC",
			"Sun Mar 01 2026 15:05:00 GMT+0100 (Central European Standard Time)",
			"@1772373900", "10m ago", "10 minutes AGO", "-10m", "9m 60s ago", "\ufeff'2026-03-01\u00a014:05 UTC'\r\n"},
		"2026-03-01T14:05:00.25Z": {"2026-03-01T14:05:00.250Z", "2026-03-01T15:05:00,250000000+01:00", "2026-03-01 14:05:00.250 UTC", "@1772373900.25"},
		// The clocks go back that night, so the name decides.
		"2026-10-25T00:30:00Z": {"2026-10-25 02:30 CEST"},
		"2026-10-25T01:30:00Z": {"2026-10-25 02:30 CET"},
	} {
		for _, text := range texts {
			if got, err := ParseTime(text, now); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q: %v, %v; want %s", text, got, err, want)
			}
		}
	}
}

func TestParseTimeRefuses(t *testing.T) {
	now := nowInBerlin(t)
	const both = "write 2026-03-01T14:05:00Z for UTC, or 2026-03-01T14:05:00+01:00 for the zone of this machine"
	for want, texts := range map[string][]string{
		"must have a zone: " + both:       {"2026-03-01 14:05", "2026-03-01T14:05:00", "Sun Mar 1 14:05:00 2026"},
		`in place of "CST"`:               {"2026-03-01 14:05 CST", "Sun Mar  1 14:05:00 CST 2026"},
		`in place of "EUROPE/PARIS"`:      {"2026-03-01 14:05 Europe/Paris"},
		"an offset from -14:00 to +14:00": {"2026-03-01 14:05 +25:00"},
		"are written @1772373900":         {"1772373900"},
		"must be a time, like": {"", "yesterday", "14:05", "14:05 UTC", "2026-03-01", "2026-03-01 UTC", "01/03/2026 14:05 UTC", "2026-02-30 14:05 UTC",
			"2026-03-01 25:05 UTC", "10m", "10 ago", "-10m ago", "1M ago", "@1772373900000", "@"},
	} {
		for _, text := range texts {
			if got, err := ParseTime(text, now); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, %v; want an error with %q", text, got, err, want)
			}
		}
	}
	if _, err := ParseTime("2026-03-01 14:05", now.UTC()); err == nil || !strings.Contains(err.Error(), "2026-03-01T14:05:00Z for UTC, which this machine uses") {
		t.Errorf("on a machine with UTC: %v", err)
	}
}

func TestParseRate(t *testing.T) {
	for text, want := range map[string]int64{"50MiB": 50 << 20, "50MiB/s": 50 << 20, " 50 MiB / sec\r": 50 << 20, "50MB/s": 50e6, "50mb/s": 50 << 20, "0": 0,
		"100Mb/s": -1, "100Mbit/s": -1, "100Mbps": -1, "50MiB/h": -1, "/s": -1, "-1": -1} {
		if got, err := ParseRate(text); (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, text := range []string{"2026-03-01T14:05:00.25Z", "Sun Mar  1 15:05:00 CET 2026", "2026-03-01 14:05", "@1772373900", "10m ago"} {
		f.Add(text)
	}
	now := nowInBerlin(f)
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseTime(text, now)
		if err != nil {
			if !strings.HasPrefix(err.Error(), "must ") {
				t.Fatalf("%q: %v", text, err)
			}
			return
		}
		if year := got.UTC().Year(); year < 0 || year > 9999 { // RFC 3339 cannot write it
			return
		}
		if again, err := ParseTime(got.UTC().Format(time.RFC3339Nano), now); err != nil || !again.Equal(got) {
			t.Fatalf("%q is %v, which is read as %v, %v", text, got, again, err)
		}
	})
}
