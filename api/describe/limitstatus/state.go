package limitstatus

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// State is how close a target is to its limit. It is the worst of its keys, bytes and rate.
type State string

const (
	Full      State = "full"      // a quota is reached, and new keys are refused
	Throttled State = "throttled" // requests exceed the rate, and some are refused
	Near      State = "near"      // 80 % or more of a bound are used
	Unknown   State = "unknown"   // the use of a bound is not known
	OK        State = "ok"
)

const nearFraction = 0.8

// Of returns the state of a limit.
func Of(info *pb.LimitInfo) State {
	l := api.ToLimit(info.GetLimit())
	switch {
	case info.GetQuota().GetFull():
		return Full
	case info.GetRate().GetRefusedPerSecond() > 0:
		return Throttled
	case highestFraction(info) >= nearFraction:
		return Near
	case l.HasQuota() && info.GetQuota() == nil, l.Rate != 0 && info.GetRate() == nil:
		return Unknown
	}
	return OK
}

// fractions returns the used fraction of each bound; 0 if there is no such bound.
func fractions(info *pb.LimitInfo) (keys, bytes, rate float64) {
	of := func(used float64, bound uint64) float64 {
		if bound == 0 {
			return 0
		}
		return used / float64(bound)
	}
	l, q := info.GetLimit(), info.GetQuota()
	return of(float64(q.GetKeys()), l.GetKeys()), of(float64(q.GetBytes()), l.GetBytes()), of(info.GetRate().GetBusiestNodePerSecond(), l.GetRate())
}

func highestFraction(info *pb.LimitInfo) float64 {
	keys, bytes, rate := fractions(info)
	return max(keys, bytes, rate)
}

// Pressing returns the limits that are full, throttled or near, in this order, and within each state the most used first.
func Pressing(all []*pb.LimitInfo) []*pb.LimitInfo {
	rank := func(info *pb.LimitInfo) int { return slices.Index([]State{Full, Throttled, Near}, Of(info)) }
	pressing := slices.DeleteFunc(slices.Clone(all), func(info *pb.LimitInfo) bool { return rank(info) < 0 })
	slices.SortStableFunc(pressing, func(a, b *pb.LimitInfo) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(highestFraction(b), highestFraction(a)))
	})
	return pressing
}

// Condition is the state of a pressing limit in words.
type Condition struct {
	About string // `prefix "a/"` or `user "bob"`
	What  string
	Doing string // what the cluster does about it
	Todo  string // what the operator can do
}

func (c Condition) String() string { return c.About + ": " + c.What + "; " + c.Doing + "; " + c.Todo }

// Describe words a limit that Pressing has returned. It names every bound that is near or reached.
func Describe(info *pb.LimitInfo) Condition {
	l, q, r := api.ToLimit(info.GetLimit()), info.GetQuota(), info.GetRate()
	keys, bytes, rate := fractions(info)
	var uses []string
	flags := ""
	add := func(fraction float64, used, bound, flag string) {
		uses, flags = append(uses, fmt.Sprintf("%s of %s (%.0f %%)", used, bound, math.Floor(100*fraction))), flags+" "+flag
	}
	if keys >= nearFraction {
		add(keys, words.Count(q.GetKeys()), words.Plural(l.Keys, "key"), "--keys N")
	}
	if bytes >= nearFraction {
		add(bytes, words.Size(q.GetBytes()), words.Size(l.Bytes), "--bytes SIZE")
	}
	ofQuota := len(uses) > 0 || q.GetFull()
	if rate >= nearFraction || r.GetRefusedPerSecond() > 0 {
		used := math.Round(r.GetBusiestNodePerSecond()) // the percentage is that of the figure beside it
		add(used/float64(max(l.Rate, 1)), words.Count(uint64(used)), words.Plural(l.Rate, "request")+" per second on one node", "--rate N")
	}
	c := Condition{About: l.Target.String(), What: words.Join(uses, "and"), Todo: fmt.Sprintf("raise the limit with `kiloraft limit set %s%s`", l.Argument(), flags)}
	if ofQuota {
		c.Todo = fmt.Sprintf("delete keys (find them with `kiloraft usage %s`), or %s", l.Argument(), c.Todo)
	} else {
		c.Todo = "slow its clients down, or " + c.Todo
	}
	switch state := Of(info); {
	case state == Full && len(uses) == 0:
		c.What, c.Doing = "full, and about to be freed",
			"new keys are rejected; reads, deletes and small updates still work"
	case state == Full:
		c.What, c.Doing = "full at "+c.What, "new keys are rejected; reads, deletes and small updates still work"
	case state == Throttled:
		c.What, c.Doing = "throttled at "+c.What, words.Plural(uint64(math.Ceil(r.GetRefusedPerSecond())), "request")+" per second rejected"
	case ofQuota:
		c.What, c.Doing = "near its limit at "+c.What, "new keys will be rejected at 100 %"
	default:
		c.What, c.Doing = "near its limit at "+c.What, "requests above the rate will be rejected"
	}
	return c
}

// More words the number of pressing limits that a list leaves out.
func More(n int) string {
	return words.Plural(n, "more limit") + " near or reached; see `kiloraft limit list`"
}
