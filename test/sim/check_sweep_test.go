package sim

import (
	"cmp"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestSweepVerdicts(t *testing.T) {
	attempt, d := shard.AttemptID{Counter: 1}, userShard(2, 1, "", "\x02m")
	step := func(cursor string, keys ...string) *shard.Command {
		c := &shard.Command{Kind: shard.KindSweep, Transaction: &shard.Transaction{Attempt: attempt}, Start: userKey("a"), End: []byte(cursor)}
		for _, key := range keys {
			c.Value = shard.SweptKeys(c.Value).Append(nil, userKey(key))
		}
		return c
	}
	for name, c := range map[string]struct {
		first, last *shard.Command
		want        string
	}{
		"two steps":            {step("\x02c", "a", "b"), step("", "c"), ""},
		"a key too many":       {step("\x02c", "a", "aa", "b"), step("", "c"), "are left to delete"},
		"a key twice":          {step("\x02c", "a", "b"), step("", "b", "c"), "are left to delete"},
		"a key behind":         {step("\x02c", "a"), step("", "b", "c"), "does not delete it"},
		"a key beyond the end": {step("\x02c", "a", "b"), step(""), "does not delete it"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newSweepLog()
			verdict(t, l.applyStep(&d, c.first), "is not decided")
			l.decide(attempt, &shard.Command{}, []string{"\x02a", "\x02b", "\x02c", "\x02x"}) // the last one is in another shard
			verdict(t, cmp.Or(l.applyStep(&d, c.first), l.applyStep(&d, c.last)), c.want)
		})
	}
}
