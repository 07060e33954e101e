package machine

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// withAppends returns a batch whose Then ends with appends to the prefix "o/".
func withAppends(c shard.Command, floor shard.Revision, values ...string) shard.Command {
	for position, value := range values {
		o := shard.NewAppend(key("o/"), nil, position, floor)
		o.Value = []byte(value)
		c.Then = append(c.Then, o)
	}
	return c
}

func appends(floor shard.Revision, values ...string) shard.Command {
	return withAppends(batch("", "", ""), floor, values...)
}

func stamp(revision int) string { return fmt.Sprintf("o/%019d", revision) }

func TestAppendIsCarriedOutOnce(t *testing.T) {
	two, failing := appends(4, "a", "b"), withAppends(batch("+c", "", ""), 4, "x")
	runSteps(t, []step{
		{5, 1, two, "at 5 holds [ @5] [ @5]"},
		{6, 2, batch("", "-"+stamp(5)+"-00000", ""), "at 6 holds [ @6]"},
		{7, 1, retry(two, 4), "at 5 holds [ @5] [ @5]"}, // although a reader has deleted one key
		{7, 1, retry(appends(4, "a", "c"), 4), "*shard.InvalidError: " + errOperationIDReused.Error()},
		{7, 3, retry(failing, 4), "at 0"},
		{8, 4, put("c", "1"), "at 8"},
		{9, 3, retry(failing, 4), "at 0"},
		{9, 5, appends(9, "x"), "*errors.errorString: " + shard.ErrFutureRevision.Error()}, // no shard would write it
		{9, 6, withAppends(batch("", stamp(9)+"-00000=guess", ""), 8, "d"), "at 9 holds [ @9] [ @9]"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, "c=1@8 "+stamp(5)+"-00001=b@5 "+stamp(9)+"-00000=d@9", 9, 6)
	})
}

func TestPartsWithAppends(t *testing.T) {
	older, newer := appends(2, "cut"), appends(2, "cut")
	older.Then[0].End, newer.Then[0].Key = key(stamp(20)), key(stamp(20))
	runSteps(t, []step{
		{5, 1, appends(4, "a"), "at 5 holds [ @5]"},
		{0, 2, prepare(2, appends(2, "b")), written},
		{0, 3, prepare(3, appends(2, "c")), written},
		{6, 4, appends(5, "d"), "at 6 holds [ @6]"},
		{7, 5, batch("", "-o/.."+stamp(6), ""), "at 7 holds [ @7 count 1]"}, // the parts will be above that
		{8, 6, batch("", "-o/.."+stamp(7), ""), blocked},
		{8, 6, batch("o/..o0@7", "c=1", ""), blocked},
		{0, 3, resolve(3, 9, true), "at 0"},
		{0, 2, resolve(2, 8, true), "at 0"},
		{0, 7, prepare(7, newer), written},
		{0, 7, resolve(7, 10, true), "at 0"},
		{0, 8, prepare(8, older), written},
		{0, 8, resolve(8, 11, true), "at 0"},
	}, func(t *testing.T, b *fixture) {
		expect(t, b, fmt.Sprintf("%s-00000=d@6 %s-00000=b@8 %s-00000=c@9 %s-00000=cut@11",
			stamp(6), stamp(8), stamp(9), stamp(11)), 11, 6)
	})
}

func TestAppendWaitsOnlyForPartsThatMayNameItsKeyOrMarker(t *testing.T) {
	runSteps(t, []step{
		{9, 1, put("c", "1"), "at 9"},
		{0, 2, prepare(2, batch("", stamp(5)+"=x -"+stamp(7)+"-00000", "")), written + " [ @9223372036854775807]"},
		{11, 3, decide(3, true, appends(4, "a")), blocked}, // its marker would hide the put
		{11, 4, appends(5, "a"), "at 11 holds [ @11]"},
		{0, 2, resolve(2, 10, true), "at 0"},
		{0, 5, prepare(5, batch("o/..o0@11", "", "")), "at 0 holds"},
		{12, 6, appends(11, "b"), blocked},
	}, nil)
}

func TestAppendPassesLargeDeletesOfOtherKeys(t *testing.T) {
	decided := func(revision int) string { return fmt.Sprintf("at %d holds [ @9223372036854775807]", revision) }
	runSteps(t, []step{
		{9, 1, put(stamp(5), "x"), "at 9"},
		{0, 2, prepare(2, large("", "-o/.."+stamp(9), "")), written},
		{10, 3, decide(3, true, appends(4, "a")), blockedByValue}, // its marker would bring the value back
		{10, 4, decide(4, true, appends(5, "a")), decided(10)},
		{0, 2, resolve(2, 0, false), "at 0"},
		{0, 5, prepare(5, endLease(9, 5)), written},
		{11, 6, decide(6, true, appends(5, "b")), decided(11)},
		{0, 5, resolve(5, 0, false), "at 0"},
		{0, 7, prepare(7, large("", "-o/..o0", "")), written},
		{12, 8, appends(11, "c"), blocked},
	}, nil)
}
