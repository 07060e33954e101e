package bench

import (
	"bytes"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func coreConfig(d Distribution, mix Mix) Config {
	c := config(YCSB)
	c.Distribution, c.Mix, c.Keys, c.ValueBytes, c.Prefix = d, mix, 1000, 1000, "p/"
	c.Core = Core{Fields: 10, FieldBytes: Lengths{Min: 100, Max: 100}, ScanRows: Lengths{Min: 1, Max: 100},
		HotKeys: 0.2, HotOps: 0.8, RecentPercent: 95, RecentKeys: 0.1}
	return c
}

// The sum is a constant of YCSB. The keys are the first three that its load writes, as user6284781860667377211.
func TestConstantsOfYCSB(t *testing.T) {
	if got := zeta(10_000_000_000); math.Abs(got-26.46902820178302) > 1e-6 {
		t.Errorf("zeta is %v", got)
	}
	for n, want := range []uint64{6284781860667377211, 8517097267634966620, 1820151046732198393} {
		if got := scramble(uint64(n)); got != want {
			t.Errorf("the hash of %d is %d, want %d", n, got, want)
		}
	}
}

func TestDistributionsOfYCSB(t *testing.T) {
	const draws = 100_000
	first, second := scramble(0)%1001, scramble(1)%1001
	for _, test := range []struct {
		distribution Distribution
		from, to     uint64 // keys
		want         float64
	}{
		{Zipfian, first, first, 1/26.469 + 0.0008}, // and its share of the long tail
		{Zipfian, second, second, 0.5035/26.469 + 0.0008},
		{Latest, 999, 999, 1 / zeta(1000)},
		{Latest, 900, 999, zeta(100) / zeta(1000)},
		{Uniform, 0, 99, 0.1},
		{Sequential, 0, 99, 0.1},
		{Hotspot, 0, 199, 0.8},
		{Exponential, 900, 999, 0.95},
	} {
		c := coreConfig(test.distribution, Mix{OpGet: 1})
		chooser, random, hits := newCoreChooser(&c, newInserts(c.Keys)), rand.New(rand.NewPCG(1, 2)), 0.0
		for range draws {
			if key := chooser.next(random); key >= c.Keys {
				t.Fatalf("%s: key %d", test.distribution, key)
			} else if key >= test.from && key <= test.to {
				hits++
			}
		}
		if math.Abs(hits/draws/test.want-1) > 0.05 {
			t.Errorf("%+v: got %v", test, hits/draws)
		}
	}
}

func TestLengths(t *testing.T) {
	for _, test := range []struct {
		terms int
		l     Lengths
		mean  float64
	}{{10, Lengths{100, 100, false}, 1000}, {1, Lengths{1, 100, false}, 50.5}, {10, Lengths{1, 100, true}, 191}} {
		l, random := newLengths(test.terms, test.l), rand.New(rand.NewPCG(1, 2))
		var all []int
		sum := 0
		for range 20_000 {
			all = append(all, l.next(random))
			sum += all[len(all)-1]
		}
		if mean := float64(sum) / float64(len(all)); math.Abs(mean/test.mean-1) > 0.05 ||
			slices.Min(all) < test.terms*test.l.Min || slices.Max(all) > test.terms*test.l.Max {
			t.Errorf("%+v: the mean is %v, from %d to %d", test, mean, slices.Min(all), slices.Max(all))
		}
	}
}

// reorderingClient takes a different time for each put, so that inserts end out of order.
type reorderingClient struct{ *fakeClient }

func (c reorderingClient) Put(ctx context.Context, key, value []byte, _ ...client.CallOption) (shard.Revision, error) {
	time.Sleep(time.Duration(value[0]) * time.Microsecond)
	return c.fakeClient.Put(ctx, key, value)
}

// After a load a missing key is an error, so no operation chooses a key whose insert has not ended.
func TestEveryKindOfYCSB(t *testing.T) {
	for _, d := range CoreDistributions {
		for _, keys := range []uint64{1, 100} {
			synctest.Test(t, func(t *testing.T) {
				c := coreConfig(d, Mix{OpGet: 4, OpPut: 1, OpInsert: 2, OpScan: 1, OpReadModifyWrite: 2})
				c.Load, c.Keys, c.Ops, c.Clients = true, keys, 3000, 16
				store := newFakeClient()
				r := mustRun(t, t.Context(), reorderingClient{store}, c)
				for name, fraction := range map[string]float64{"read": 0.4, "update": 0.1, "insert": 0.2, "scan": 0.1,
					"read-modify-write": 0.2} {
					if math.Abs(float64(r.Operations[name].Ops)/3000-fraction) > 0.04 {
						t.Errorf("%s: %s: %+v", d, name, r.Operations[name])
					}
				}
				if r.Err() != nil || uint64(len(store.values)) != keys+r.Operations["insert"].Ops ||
					uint64(store.calls.Load()) != keys+r.Ops+r.Operations["read-modify-write"].Ops ||
					math.Abs(float64(r.Rows)/float64(r.Scans)-50.5) > 10 {
					t.Errorf("%s: %d keys after %d calls\n%s", d, len(store.values), store.calls.Load(), text(r))
				}
			})
		}
	}
}

func TestLatestFollowsTheInserts(t *testing.T) {
	c, n := coreConfig(Latest, Mix{OpGet: 1}), newInserts(1000)
	chooser, random, newest, oldest := newCoreChooser(&c, n), rand.New(rand.NewPCG(1, 2)), uint64(0),
		uint64(math.MaxUint64)
	for range 9000 {
		n.end(n.begin())
	}
	for range 1000 {
		key := chooser.next(random)
		newest, oldest = max(newest, key), min(oldest, key)
	}
	if newest != 9999 || oldest > 5000 {
		t.Errorf("keys are from %d to %d", oldest, newest)
	}
}

func TestInsertOrder(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		c := coreConfig(Sequential, Mix{OpInsert: 1})
		c.Core.Ordered = ordered
		var keys [][]byte
		for i := range uint64(20) {
			keys = append(keys, bytes.Clone(newKeyBuilder(&c).key(i)))
		}
		if slices.IsSortedFunc(keys, bytes.Compare) != ordered {
			t.Errorf("ordered: %v: %q", ordered, keys)
		}
	}
}
