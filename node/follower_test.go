package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// followerTest has a follower whose reads the test ends.
type followerTest struct {
	follower
	t      *testing.T
	clock  time.Duration
	end    func(error) // of the read that runs
	events []string
}

func newFollowerTest(t *testing.T) *followerTest {
	f := &followerTest{t: t}
	f.now = func() time.Duration { return f.clock }
	f.read = func(began time.Duration, done func(error)) {
		f.events, f.end = append(f.events, fmt.Sprint("read at ", began)), done
	}
	return f
}

func (f *followerTest) caller(name string) func(error) {
	return func(err error) { f.events = append(f.events, fmt.Sprint(name, ": ", err)) }
}

// expect checks the events since its last call.
func (f *followerTest) expect(want ...string) {
	f.t.Helper()
	if !slices.Equal(f.events, want) {
		f.t.Fatalf("%q, want %q", f.events, want)
	}
	f.events = nil
}

func TestOnlyJoinIsAnsweredByAReadThatRuns(t *testing.T) {
	f := newFollowerTest(t)
	f.refresh(f.caller("first"))
	f.clock = time.Second
	f.refresh(f.caller("second"))
	f.refresh(f.caller("third"))
	if age := f.join(f.caller("joiner")); age != time.Second {
		t.Errorf("the read is %v old", age)
	}
	f.expect("read at 0s")
	f.end(nil)
	f.expect("first: <nil>", "joiner: <nil>", "read at 1s")
	f.end(nil)
	f.expect("second: <nil>", "third: <nil>")
	f.clock = time.Minute
	if age := f.join(f.caller("alone")); age != 0 {
		t.Errorf("a new read is %v old", age)
	}
	f.expect("read at 1m0s")
}

func TestFollowerPausesAfterAFailure(t *testing.T) {
	f := newFollowerTest(t)
	var resume func()
	f.backOff = func(next func()) { resume = next }
	f.refresh(func(error) { f.refresh(f.caller("again")) })
	f.end(shard.ErrUnavailable)
	f.join(f.caller("joiner"))
	f.expect("read at 0s")
	f.clock = time.Second
	resume()
	f.end(nil)
	f.expect("read at 1s", "again: <nil>", "joiner: <nil>")
}

func TestFollowerBoundsItsCallers(t *testing.T) {
	f := newFollowerTest(t)
	f.waitersMax = 1
	f.refresh(f.caller("first"))
	f.join(f.caller("joiner"))
	f.refresh(f.caller("second"))
	f.refresh(f.caller("third"))
	f.expect("read at 0s", fmt.Sprint("joiner: ", shard.ErrBusy), fmt.Sprint("third: ", shard.ErrBusy))
}
