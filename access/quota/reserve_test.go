package quota

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

func bytesQuota(prefix string, keys, bytes uint64) limits.Limit {
	return limits.Limit{Target: limits.Target{Prefix: prefix}, Keys: keys, Bytes: bytes}
}

func TestUpdatesOfFullPrefixes(t *testing.T) {
	const old = 3*blockBytes - 20
	set := newSet(t, keysQuota("k/", 1), bytesQuota("k/open/", 0, 100), bytesQuota("k/spent/", 1, 100))
	g := NewGuard(set, []Full{{"k/", Use{9, 999}, 0}, {"k/open/", Use{1, 199}, 200}, {"k/spent/", Use{1, 200}, 200}})
	for _, c := range []struct {
		key    string
		growth int
		want   shard.QuotaError
	}{
		{key: "k/a", growth: 1 << 20},
		{key: "k/z", growth: 1 << 20},
		{key: "k/open/a", growth: GrowthMax},
		{"k/open/a", GrowthMax + 1, shard.QuotaError{Prefix: "k/open/", Bytes: 100}},
		{key: "k/spent/a", growth: 20},
		{key: "k/spent/a", growth: -1},
		{"k/spent/a", 21, shard.QuotaError{Prefix: "k/spent/", Bytes: 100}},
	} {
		var got shard.QuotaError
		if err := g.CheckPut(shard.UserKey([]byte(c.key)), true, old, old+c.growth); err != nil {
			got = *err.(*shard.QuotaError)
		}
		if got != c.want {
			t.Errorf("%s grows by %d: %#v, want %#v", c.key, c.growth, got, c.want)
		}
	}
}

// The prefix "t" has quotas of 10 keys and 1,000 KiB, so its reserve is 100 KiB. It is written all the time.
func TestReserve(t *testing.T) {
	const anyGrowth, kib = 1 << 20, 1 << 10
	limit := bytesQuota("t", 10, 1000*kib)
	var l Ledger
	var record []Full
	var now time.Duration
	newKeeper := func() {
		l = Ledger{}
		l.SetLimits(newSet(t, limit))
	}
	poll := func(what string, after time.Duration, end string, usedKiB uint64, want int) {
		t.Helper()
		now += after
		tally := counted("t", end, 10).since(1, 0)
		tally.Count.Bytes = usedKiB * kib
		for range 2 { // the first one may only make the prefix urgent
			l.Update(now, []Tally{tally})
			record, _ = l.Decide(record)
		}
		if len(record) != 1 || min(record[0].growthMax(limit), anyGrowth) != want {
			t.Fatalf("%s: %+v, want a growth of %d", what, record, want)
		}
	}
	newKeeper()
	poll("only the keys are at their quota", 0, "u", 999, anyGrowth)
	record[0].Use.Bytes = 1000 * kib // as it was stored before cluster version 8, without a ceiling
	if growth := record[0].growthMax(limit); growth != 0 {
		t.Fatalf("a record without a ceiling allows a growth of %d", growth)
	}
	newKeeper()
	poll("the bytes, too", time.Second, "u", 1000, GrowthMax)
	poll("an overshoot beyond the reserve", settleTime/2, "u", 4000, GrowthMax)
	poll("its end", settleTime/2, "u", 5000, GrowthMax)
	poll("updates", time.Second, "u", 5099, GrowthMax)
	poll("the reserve is spent", time.Second, "u", 5100, 0)
	poll("a shard is missing", time.Second, "tm", 1, 0)
	newKeeper()
	poll("another keeper", time.Hour, "u", 5100, 0)
	poll("deletes", time.Second, "u", 5050, GrowthMax)
	poll("they gave no new reserve", time.Hour, "u", 5100, 0)

	limit.Bytes = 6000 * kib
	l.SetLimits(newSet(t, limit))
	poll("a higher quota is reached", time.Second, "u", 6000, GrowthMax)
	poll("below it", time.Second, "u", 5999, anyGrowth)
	poll("at it again", time.Second, "u", 6300, GrowthMax)
	poll("at rest", time.Second, "u", 6300, GrowthMax)
	poll("within the new reserve", time.Second, "u", 6899, GrowthMax)
	poll("at its end", time.Second, "u", 6900, 0)
}
