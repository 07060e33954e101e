package revocation

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"flag"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

func at(d time.Duration) int64 { return noon.Add(d).UnixNano() }

// issue returns a certificate as `kiloraft cert` issues it, some time after noon.
func issue(name string, serial int64, after time.Duration) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, Issuer: pkix.Name{CommonName: "CA"},
		SerialNumber: big.NewInt(serial), NotBefore: noon.Add(after - time.Hour).Truncate(time.Second),
		URIs: issuedURIs(noon.Add(after))}
}

func issuedURIs(t time.Time) []*url.URL { return []*url.URL{{Scheme: "urn", Opaque: IssuedURN(t)}} }

func must(l List, err error) List {
	if err != nil {
		panic(err)
	}
	return l
}

func expectCovered(t *testing.T, l List, want string, all ...*x509.Certificate) {
	t.Helper()
	got := ""
	for _, c := range all {
		got += map[bool]string{true: "x", false: "-"}[l.Covers(c)]
	}
	if got != want {
		t.Errorf("%+v covers %s, want %s", l, got, want)
	}
}

func TestNameCoversTheCertificatesIssuedSoFar(t *testing.T) {
	l := must(List{}.Revoke(Entry{Name: "bob", UnixNanos: at(0)}))
	earlier, later, other := issue("bob", 1, -time.Millisecond), issue("bob", 2, time.Millisecond), issue("Bob", 3, -1)
	expectCovered(t, l, "x--", earlier, later, other)

	foreignLater, backdated, postdated := issue("bob", 4, 2*time.Hour), issue("bob", 5, time.Minute), issue("bob", 6, 0)
	foreignLater.URIs, backdated.URIs, postdated.URIs = nil, nil, issuedURIs(noon.AddDate(1, 0, 0))
	expectCovered(t, l, "-xx", foreignLater, backdated, postdated)

	l = must(l.Accept(Of(backdated), at(-time.Minute))) // by a node whose clock is behind
	expectCovered(t, l, "x-", earlier, backdated)
	again := must(l.Revoke(Entry{Name: "bob", UnixNanos: at(-time.Hour)}))
	expectCovered(t, again, "xx", earlier, backdated)
	expectCovered(t, must(l.Merge(again)), "xx", earlier, backdated)
	expectCovered(t, must(again.Merge(l)), "xx", earlier, backdated)
	if undone := l.Undo(Entry{Name: "bob"}); len(undone) > 0 {
		t.Errorf("%+v is left", undone)
	}
}

func TestNobodyIsExemptInAdvance(t *testing.T) {
	bob, later := issue("bob", 1, -time.Hour), issue("bob", 2, 2*time.Hour)
	for _, name := range []string{"", "eve", "bob"} {
		planted := List{{Name: name, Serial: "1", Issuer: Of(bob).Issuer, Exempt: true, UnixNanos: 1 << 62}}
		l := must(planted.NotAfter(at(time.Hour)).Revoke(Entry{Name: "bob", UnixNanos: at(0)}))
		expectCovered(t, l, "x-", bob, later)
	}
}

func TestSerialNumbers(t *testing.T) {
	stolen, sibling, ofOtherCA := issue("bob", 0xa1, 0), issue("bob", 0xa2, 0), issue("eve", 0xa1, 0)
	ofOtherCA.Issuer.CommonName = "other"
	byFile := must(List{}.Revoke(EntryFor(Of(stolen), at(0))))
	expectCovered(t, byFile, "x--", stolen, sibling, ofOtherCA)
	if again := must(byFile.Revoke(EntryFor(Of(stolen), at(1)))); !slices.Equal(again, byFile) {
		t.Errorf("the second revocation leads to %+v", again)
	}
	bySerial := must(List{}.Revoke(Entry{Serial: "a1"}))
	expectCovered(t, bySerial, "x-x", stolen, sibling, ofOtherCA)
	expectCovered(t, byFile.Undo(Entry{Serial: "a1"}), "-", stolen)
	expectCovered(t, must(bySerial.Accept(Of(stolen), at(1))), "-", stolen)

	both := must(byFile.Revoke(Entry{Name: "bob", UnixNanos: at(1)}))
	expectCovered(t, both.Undo(Entry{Name: "bob"}), "x-", stolen, sibling)
	exempt := must(both.Accept(Of(stolen), at(2)))
	expectCovered(t, exempt, "-x", stolen, sibling)
	expectCovered(t, must(exempt.Revoke(Entry{Serial: "a1"})), "x", stolen)
	expectCovered(t, must(exempt.Merge(must(exempt.Revoke(EntryFor(Of(stolen), at(0)))))), "x", stolen)

	for text, want := range map[string]string{"serial=0A1F\r\n": "a1f", "0a:1f": "a1f", "0x00": "0", "0a-1f": "a1f",
		"": "", "0x": "", "12g4": "", "-": ""} {
		if got, err := ParseSerial(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q is read as %q, %v", text, got, err)
		}
	}
}

func TestListIsBounded(t *testing.T) {
	var full List
	for i := range EntriesMax {
		full = append(full, Entry{Name: fmt.Sprintf("%05d", i)})
	}
	if _, err := full.Revoke(Entry{Name: "one more"}); !errors.Is(err, ErrFull) {
		t.Errorf("an entry beyond the limit: %v", err)
	}
	must(full.Revoke(Entry{Name: "00007", UnixNanos: 1}))
	must(full.Undo(full[0]).Revoke(Entry{Name: "one more"}))
}

var sample = List{{Name: "bob", UnixNanos: at(0)}, {Serial: "1f", UnixNanos: at(1)},
	{Name: "bob", Serial: "a1", Issuer: "CN=CA", UnixNanos: at(2), Exempt: true}}

func TestFormat(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_revoked_certificates", *update)
	if got, err := DecodeList(s.Bytes("a list", AppendList(nil, sample))); err != nil || !slices.Equal(got, sample) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func FuzzDecodeList(f *testing.F) {
	f.Add(AppendList(nil, sample))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		l, err := DecodeList(encoded)
		if err != nil {
			return
		}
		if again, err := DecodeList(AppendList(nil, must(l.Merge(l)))); err != nil || !slices.Equal(again, l) {
			t.Errorf("%+v becomes %+v, %v", l, again, err)
		}
	})
}

func FuzzParseSerial(f *testing.F) {
	f.Add("0A:1F")
	f.Fuzz(func(t *testing.T, text string) {
		if serial, err := ParseSerial(text); err == nil && (Entry{Serial: serial}).Check() != nil {
			t.Errorf("%q is read as %q", text, serial)
		}
	})
}

func BenchmarkCovers(b *testing.B) {
	var l List
	for i := range EntriesMax / 2 {
		l = append(l, Entry{Name: fmt.Sprint(i)}, Entry{Serial: fmt.Sprint(i)})
	}
	l, c := must(l.Merge(nil)), issue("app", 1<<62, 0)
	for b.Loop() {
		l.Covers(c)
	}
}
