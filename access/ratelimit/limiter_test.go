package ratelimit

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// fixture is a limiter with a clock that only the test moves.
type fixture struct {
	*Limiter
	clock time.Duration
	log   bytes.Buffer
}

func newFixture(list ...limits.Limit) *fixture {
	f := &fixture{clock: time.Hour}
	f.Limiter = New(func() time.Duration { return f.clock }, slog.New(slog.NewTextHandler(&f.log, nil)))
	f.set(list...)
	return f
}

func (f *fixture) set(list ...limits.Limit) {
	set, err := limits.NewSet(list...)
	if err != nil {
		panic(err)
	}
	f.Set(set)
}

func ofPrefix(prefix string, rate uint64) limits.Limit {
	return limits.Limit{Target: limits.Target{Prefix: prefix}, Rate: rate}
}

func ofUser(user string, rate uint64) limits.Limit {
	return limits.Limit{Target: limits.Target{User: user}, Rate: rate}
}

func (f *fixture) put(user, key string, valueBytes int) error {
	c, ok := f.Begin(user)
	if !ok {
		return nil
	}
	c.Add(auth.OnKey(auth.Write, []byte(key), valueBytes))
	return c.Admit()
}

// admitted returns how many of n puts pass.
func (f *fixture) admitted(n int, user, key string) (passed int) {
	for range n {
		if f.put(user, key, 100) == nil {
			passed++
		}
	}
	return passed
}

// charged returns the tokens that each limit has given out.
func (f *fixture) charged() string {
	var list []string
	for _, u := range f.Uses() {
		list = append(list, fmt.Sprintf("%s%s=%d", u.Prefix, u.User, u.Charged))
	}
	return strings.Join(list, " ")
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestBucketHoldsOneSecond(t *testing.T) {
	f := newFixture(ofPrefix("a/", 100))
	expect(t, "at first", f.admitted(1000, "", "a/1"), 100)
	expect(t, "beside the prefix", f.admitted(1000, "", "a"), 1000)
	f.clock += 250 * time.Millisecond
	expect(t, "after a quarter of a second", f.admitted(1000, "", "a/1"), 25)
	f.clock += time.Hour
	expect(t, "after an hour", f.admitted(1000, "", "a/1"), 100)

	err := f.put("", "a/1", 0)
	refusal, _ := errors.AsType[*shard.RateLimitError](err)
	if refusal == nil || *refusal != (shard.RateLimitError{Prefix: "a/", Rate: 100, RetryAfter: 10 * time.Millisecond}) || !errors.Is(err, shard.ErrBusy) {
		t.Fatalf("%#v", err)
	}
	f.clock += refusal.RetryAfter
	expect(t, "after RetryAfter", f.admitted(2, "", "a/1"), 1)
}

func TestRefusalTakesNothing(t *testing.T) {
	f := newFixture(ofPrefix("r/", 100), ofPrefix("r/events/", 10), ofUser("bob", 50))
	expect(t, "events", f.admitted(10_000, "bob", "r/events/1"), 10)
	expect(t, "bob's other keys", f.admitted(10_000, "bob", "r/leases/1"), 40)
	expect(t, "bob outside the prefixes", f.admitted(10, "bob", "x"), 0)
	expect(t, "another user", f.admitted(10_000, "eve", "r/leases/1"), 50)
	expect(t, "charged", f.charged(), "r/=100 r/events/=10 bob=50")
	expect(t, "the limit with the longest wait", f.put("bob", "r/events/1", 0).(*Refusal).Prefix, "r/events/")
}

func TestLargeRequestPassesAndLeavesADebt(t *testing.T) {
	f := newFixture(ofPrefix("a/", 10))
	f.admitted(9, "", "a/1")
	expect(t, "ten times the bucket, for the last token", f.put("", "a/1", 99*TokenBytes), nil)
	expect(t, "wait", f.put("", "a/1", 0).(*Refusal).RetryAfter, 10*time.Second)
	f.clock += 10 * time.Second
	expect(t, "a gigabyte", f.put("", "a/1", 1<<30), nil)
	expect(t, "wait", f.put("", "a/1", 0).(*Refusal).RetryAfter, debtMax)
}

func TestCosts(t *testing.T) {
	key := func(c *Charge, branch auth.Branch, keys ...string) {
		for _, key := range keys {
			c.Add(auth.OnKey(auth.Write, []byte(key), 0).In(branch))
		}
	}
	for name, test := range map[string]struct {
		add  func(*Charge)
		want string
	}{
		"just below 16 KiB": {func(c *Charge) { c.Add(auth.OnKey(auth.Write, []byte("a1"), TokenBytes-3)) }, "a=1 b=0 bob=1"},
		"16 KiB":            {func(c *Charge) { c.Add(auth.OnKey(auth.Write, []byte("a1"), TokenBytes-2)) }, "a=2 b=0 bob=2"},
		"no key":            {func(c *Charge) { c.Add(auth.Operation{}) }, "a=0 b=0 bob=1"},
		"a batch":           {func(c *Charge) { key(c, auth.Then, "a1", "a2", "b1", "c1") }, "a=2 b=1 bob=4"},
		"compare-and-swap":  {func(c *Charge) { key(c, auth.Compares, "a1"); key(c, auth.Then, "a1"); key(c, auth.Else, "a1") }, "a=1 b=0 bob=1"},
		"unequal lists": {func(c *Charge) {
			key(c, auth.Compares, "b1", "b2", "b3")
			key(c, auth.Then, "a1")
			key(c, auth.Else, "a1", "a2")
		}, "a=2 b=3 bob=3"},
		"bytes add up": {func(c *Charge) {
			c.Returned([]byte("a1"), TokenBytes/2)
			c.Returned([]byte("a2"), TokenBytes/2)
			c.Returned([]byte("b1"), TokenBytes/2)
			c.Returned([]byte("c1"), TokenBytes/2)
		}, "a=1 b=0 bob=2"},
	} {
		f := newFixture(ofPrefix("a", 10), ofPrefix("b", 10), ofUser("bob", 10))
		c, _ := f.Begin("bob")
		test.add(&c)
		c.Settle()
		expect(t, name, f.charged(), test.want)
	}
}

// read admits a range, and charges the rows that it returns, each of ten tokens. An empty end is unbounded.
func (f *fixture) read(operator bool, start, end string, rows ...string) bool {
	c, _ := f.Begin("")
	if c.Operator = operator; end == "" {
		c.Add(auth.OnRange(auth.Read, []byte(start), nil))
	} else {
		c.Add(auth.OnRange(auth.Read, []byte(start), []byte(end)))
	}
	if c.Admit() != nil {
		return false
	}
	for _, key := range rows {
		c.Returned([]byte(key), 10*TokenBytes)
	}
	c.Settle()
	return true
}

func TestWideRangesHaveABucketOfTheirOwn(t *testing.T) {
	start := func() *fixture { return newFixture(ofPrefix("r/", 5), ofPrefix("r/e/", 5)) }
	f := start()
	expect(t, "a large put", f.put("", "r/e/1", 1<<30), nil)
	expect(t, "the prefix itself", f.read(false, "r/e/", "r/e0"), false)
	expect(t, "the prefix itself for an operator", f.read(true, "r/e/", "r/e0"), false)
	expect(t, "all keys beside a debt", f.read(false, "", ""), true)
	expect(t, "a later page of them", f.read(false, "r/e/1", ""), true)

	f = start()
	passed := 0
	for range 100 {
		if f.read(false, "r/e/", "r0\x00") {
			passed++
		}
	}
	expect(t, "ranges that are one key wider", passed, 5)
	expect(t, "an operator's beside them", f.read(true, "", "", "r/e/1"), true)
	expect(t, "charged", f.charged(), "r/=5 r/e/=5")

	f = start()
	expect(t, "all keys", f.read(false, "", "", "r/e/1"), true)
	expect(t, "all keys after a large response", f.read(false, "", ""), false)
	expect(t, "the tenant after it", f.admitted(100, "", "r/e/1"), 5)

	for _, operator := range []bool{false, true} {
		f = start()
		expect(t, "within one prefix and wide for the other", f.read(operator, "r/", "r0", "r/e/1"), true)
		expect(t, "the outer prefix after it", f.admitted(1, "", "r/1"), 0)
		expect(t, "wide for the outer one alone", f.read(false, "r/f", ""), true)
		expect(t, "wide for both", f.read(false, "", ""), operator)
	}
}

func TestSetKeepsBuckets(t *testing.T) {
	f := newFixture(ofPrefix("a", 10), ofPrefix("b", 10))
	f.admitted(10, "", "a")
	f.admitted(10, "", "b")
	quota := limits.Limit{Target: limits.Target{Prefix: "c"}, Keys: 1}
	f.set(ofPrefix("0", 1), ofPrefix("a", 10), ofPrefix("b", 20), quota)
	expect(t, "the same rate", f.admitted(100, "", "a"), 0)
	expect(t, "recent use under another rate", f.Uses()[2].ChargedPerSecond, 0)
	expect(t, "another rate", f.admitted(100, "", "b"), 20)
	expect(t, "charged", f.charged(), "0=0 a=10 b=30")
	f.set(quota)
	for _, l := range []*Limiter{f.Limiter, nil} {
		if _, ok := l.Begin(""); ok || l.Uses() != nil {
			t.Error("a limiter without rates has some")
		}
	}
}

func TestUseAveragesTheLastSeconds(t *testing.T) {
	f := newFixture(ofPrefix("a", 100))
	for range 3000 {
		f.clock += 10 * time.Millisecond
		f.admitted(4, "", "a")
	}
	if u := f.Uses()[0]; math.Abs(u.ChargedPerSecond-100) > 1 || math.Abs(u.RefusedPerSecond-300) > 1 || u.Charged+u.Refused != 12_000 {
		t.Errorf("in a flood: %+v", u)
	}
	f.clock += windowSeconds * time.Second
	if u := f.Uses()[0]; u.ChargedPerSecond != 0 || u.RefusedPerSecond != 0 || u.Refused == 0 {
		t.Errorf("after it: %+v", u)
	}
}

func TestFloodIsNotedAndLoggedOnce(t *testing.T) {
	f := newFixture(ofPrefix("a\n", 1))
	flooded := func() bool { return f.put("", "a\n", 0).(*Refusal).Flooded }
	f.admitted(promptRefusals, "", "a\n")
	expect(t, "the last prompt refusal", flooded(), false)
	expect(t, "the next one", flooded(), true)
	f.clock += time.Second
	f.admitted(1, "", "a\n")
	expect(t, "a second later", flooded(), false)
	expect(t, "lines", strings.Count(f.log.String(), "\n"), 1)
	f.clock += logInterval
	f.admitted(10, "", "a\n")
	expect(t, "lines a minute later", strings.Count(f.log.String(), `a\\x0a`), 2)
}

// The model looks at every prefix. A range overlaps one if it has the prefix itself, or begins within it.
func TestTableFindsWhatAScanOfAllLimitsDoes(t *testing.T) {
	text := func(least int) *rapid.Generator[[]byte] {
		return rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 'b', 0xff}), least, 4)
	}
	rapid.Check(t, func(t *rapid.T) {
		var list []limits.Limit
		for _, prefix := range rapid.SliceOfN(text(1), 1, 40).Draw(t, "prefixes") {
			list = append(list, ofPrefix(string(prefix), 1))
		}
		f := newFixture(list...)
		start, end, shape := string(text(0).Draw(t, "start")), string(text(1).Draw(t, "end")), rapid.SampledFrom([]string{"key", "range", "open"}).Draw(t, "shape")
		c, _ := f.Begin("")
		switch shape {
		case "key":
			c.Add(auth.OnKey(auth.Write, []byte(start), 0))
		case "range":
			c.Add(auth.OnRange(auth.Read, []byte(start), []byte(end)))
		case "open":
			c.Add(auth.OnRange(auth.Read, []byte(start), nil))
		}
		c.Settle()
		for _, m := range f.table.Load().meters {
			prefix, want := m.target.Prefix, [laneCount]float64{1, 1}
			after := m.target.Span().End[1:] // empty if no key is
			switch leaves := shape == "open" || shape == "range" && end > string(after); {
			case strings.HasPrefix(start, prefix) && (!leaves || len(after) == 0):
				want[inside] = 0
			case strings.HasPrefix(start, prefix), prefix > start && (shape == "open" || shape == "range" && prefix < end):
				want[wide] = 0
			}
			if got := [...]float64{m.buckets[inside].tokens, m.buckets[wide].tokens}; got != want {
				t.Fatalf("prefix %q has %v tokens left, want %v", prefix, got, want)
			}
		}
	})
}

func TestConcurrentCallersGetTheRateExactly(t *testing.T) {
	list := []limits.Limit{ofPrefix("a", 1000), ofPrefix("ab", 300)}
	f := newFixture(list...)
	var passed atomic.Int64
	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() { passed.Add(int64(f.admitted(1000, "", []string{"a", "ab"}[i%2]))) })
		callers.Go(func() { f.set(append(list[:2:2], ofPrefix(fmt.Sprint(i), 1))...) })
	}
	callers.Wait()
	if uses := f.Uses(); passed.Load() != 1000 || uses[1].Charged != 1000 || uses[2].Charged > 300 {
		t.Errorf("%d have passed: %s", passed.Load(), f.charged())
	}
}

// mostLimits returns limits.CountMax prefixes, each within the one before or all side by side, and a key of the last.
func mostLimits(nested bool) (f *fixture, key []byte) {
	var list []limits.Limit
	for i := range limits.CountMax {
		prefix := fmt.Sprintf("/registry/tenant-%04d/", i)
		if nested {
			prefix = strings.Repeat("a", i+1)
		}
		list, key = append(list, ofPrefix(prefix, limits.RateMax)), []byte(prefix+"some/key/of/more/than/thirty-two/bytes")
	}
	return newFixture(list...), key
}

func TestAdmittedRequestAllocatesNothing(t *testing.T) {
	for _, nested := range []bool{false, true} {
		f, key := mostLimits(nested)
		allocations := testing.AllocsPerRun(100, func() {
			c, _ := f.Begin("bob")
			c.Add(auth.OnKey(auth.Write, key, 100))
			c.Add(auth.OnRange(auth.Read, key, key))
			if err := c.Admit(); err != nil {
				t.Fatal(err)
			}
		})
		expect(t, "allocations", allocations, 0)
	}
}

func BenchmarkAdmit(b *testing.B) {
	run := func(name string, f *fixture, key []byte) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f.clock += time.Nanosecond
				if c, ok := f.Begin("bob"); ok {
					c.Add(auth.OnKey(auth.Write, key, 256))
					_ = c.Admit() // the name says which
				}
			}
		})
	}
	flat, flatKey := mostLimits(false)
	nested, nestedKey := mostLimits(true)
	run("no limits", newFixture(), flatKey)
	run("beside 1000 limits", flat, []byte("/registry/leases/node-1"))
	run("in one of 1000", flat, flatKey)
	run("in 1000 nested", nested, nestedKey)
	run("refused", newFixture(ofPrefix("/", 1)), flatKey)
}
