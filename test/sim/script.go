package sim

import (
	"fmt"
	"iter"
	"time"
)

// Script is a scenario that is written from top to bottom. It runs as a coroutine between the steps of the
// loop, so it can act after exactly one of them. The clients work until it returns.
type Script struct {
	*Scenario
	body  func(*Script)
	yield func(wait) bool
}

// wait is what a script waits for.
type wait struct {
	what string
	over func() bool
}

// scriptTimeout bounds the simulated time of a script.
const scriptTimeout = 2 * time.Minute

// Scripted returns a Config.Scenario that runs body.
func Scripted(body func(*Script)) func(*Scenario) {
	return func(s *Scenario) { s.run.script = &Script{Scenario: s, body: body} }
}

// scriptEnded unwinds the body of a script whose run has failed.
type scriptEnded struct{}

// coroutine returns a function that runs the body until it waits, and one that ends it.
func (s *Script) coroutine() (next func() (wait, bool), stop func()) {
	return iter.Pull(func(yield func(wait) bool) {
		defer func() {
			if p := recover(); p != nil && p != (scriptEnded{}) {
				panic(p)
			}
		}()
		s.yield = yield
		s.body(s)
	})
}

// Go runs another script beside this one, until it returns or is stopped. It acts within pollInterval of what it
// waits for. The caller must call stop.
func (s *Script) Go(body func(*Script)) (stop func()) {
	next, stop := (&Script{Scenario: s.Scenario, body: body}).coroutine()
	var resume func()
	resume = func() {
		if w, ok := next(); ok {
			s.When(w.over, resume)
		}
	}
	s.After(0, resume)
	return stop
}

// play runs the loop until the script has returned.
func (s *Script) play() error {
	next, stop := s.coroutine()
	defer stop()
	for w, more := next(); more; w, more = next() {
		over, err := s.run.runFor(scriptTimeout-s.run.loop.Now(), w.over)
		switch {
		case err != nil || s.run.checker.violation != nil:
			return err
		case !over:
			return fmt.Errorf("the scenario has waited in vain until %s", w.what)
		}
	}
	return nil
}

// Until returns after the first step of the loop after which over returns true. what completes "until".
func (s *Script) Until(what string, over func() bool) {
	if !over() && !s.yield(wait{what, over}) {
		panic(scriptEnded{})
	}
}

// Sleep returns after d.
func (s *Script) Sleep(d time.Duration) {
	over := false
	s.run.loop.After(d, "scenario", func() { over = true })
	s.Until("its sleep ends", func() bool { return over })
}

// Require records a violation unless ok.
func (s *Script) Require(ok bool, format string, args ...any) {
	if !ok {
		s.run.checker.Fail("the scenario fails: "+format, args...)
		s.Until("the run ends", func() bool { return false })
	}
}
