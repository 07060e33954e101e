package certs

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// fakeClock is a clock that the test sets.
type fakeClock struct{ t time.Time }

func (c *fakeClock) now() time.Time { return c.t }

// openWithFakeClock opens a node's source with a fakeClock.
func openWithFakeClock(t *testing.T, dir string) (*Source, *fakeClock, *testLog) {
	t.Helper()
	clock, log := &fakeClock{time.Now()}, new(testLog)
	s, err := open(dir, nodeName, "127.0.0.1", log.logger(), clock.now)
	ok(t, err)
	return s, clock, log
}

func renew(t *testing.T, dir string, hosts ...string) string {
	t.Helper()
	c, err := CreateNode(Request{Dir: dir, Overwrite: true}, hosts)
	ok(t, err)
	return c.Serial
}

func serial(s *Source) string { return s.bundle().cert.Leaf.SerialNumber.Text(16) }

func TestReload(t *testing.T) {
	dir := makeCerts(t)
	s, clock, log := openWithFakeClock(t, dir)
	first := serial(s)
	second := renew(t, dir, "127.0.0.1")
	if got := serial(s); got != first {
		t.Error("files were looked at before it was time")
	}
	clock.t = clock.t.Add(checkEvery)
	if got := serial(s); got != second {
		t.Errorf("the certificate in use is %s, want the new one, %s", got, second)
	}
	log.waitFor(t, "certificates reloaded")
	clock.t = clock.t.Add(checkEvery)
	if serial(s) != second || log.count("reloaded") != 1 {
		t.Error("loaded again although nothing has changed")
	}
	// A second authority is added.
	before := s.bundle().roots
	other := Request{Dir: t.TempDir()}
	_, err := CreateCA(other)
	ok(t, err)
	f, err := os.OpenFile(certFile(dir, caName), os.O_APPEND|os.O_WRONLY, 0)
	ok(t, err)
	more, err := os.ReadFile(certFile(other.Dir, caName))
	ok(t, err)
	_, err = f.Write(more)
	ok(t, err)
	ok(t, f.Close())
	clock.t = clock.t.Add(checkEvery)
	if s.bundle().roots.Equal(before) {
		t.Error("a new authority is not trusted")
	}
}

// New files that are not valid change nothing, and are logged once.
func TestReloadKeepsTheOldCertificates(t *testing.T) {
	dir := makeCerts(t)
	s, clock, log := openWithFakeClock(t, dir)
	first := serial(s)
	tick := func() string {
		clock.t = clock.t.Add(checkEvery)
		return serial(s)
	}
	for what, harm := range map[string]func(){
		"cut in the middle of the file": func() { ok(t, os.Truncate(certFile(dir, nodeName), 300)) },
		"for another host":              func() { renew(t, dir, "n9") },
		"gone":                          func() { ok(t, os.Remove(keyFile(dir, nodeName))) },
		"readable by others":            func() { renew(t, dir, "127.0.0.1"); ok(t, os.Chmod(keyFile(dir, nodeName), 0o644)) },
	} {
		logged := log.count("are invalid")
		harm()
		at, later := tick(), tick()
		if at != first || later != first {
			t.Errorf("%s: the certificate of before is not in use", what)
		}
		if got := log.count("are invalid"); got != logged+1 {
			t.Errorf("%s: logged %d times, want once", what, got-logged)
		}
	}
	if good := renew(t, dir, "127.0.0.1"); tick() != good {
		t.Error("good files after bad ones are not used")
	}
}

func TestExpirySoonIsLogged(t *testing.T) {
	dir := makeCerts(t)
	r := Request{Dir: dir, Overwrite: true, ValidFor: 40 * day}
	_, err := CreateNode(r, []string{"127.0.0.1"})
	ok(t, err)
	log := new(testLog)
	_, err = open(dir, nodeName, "", log.logger(), time.Now)
	ok(t, err)
	if log.count("expires soon") != 0 {
		t.Error("40 days are soon")
	}
	_, err = open(dir, nodeName, "", log.logger(), func() time.Time { return time.Now().Add(31 * day) })
	ok(t, err)
	log.waitFor(t, "expires soon")
	log.waitFor(t, filepath.Base(certFile(dir, nodeName)))
}
