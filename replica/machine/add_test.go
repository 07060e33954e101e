package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

const largestCounter = "9223372036854775807"

func TestAdd(t *testing.T) {
	runSteps(t, []step{
		{5, 1, batch("", "c+2", ""), "at 5 holds [2 @5]"},
		{6, 2, batch("c=2", "?c c+-5 ?c d=x ?b..e", ""), "at 6 holds [2 @5] [-3 @6] [-3 @6] [ @6] [ @0 c=-3@6 d=x@6]"},
		{7, 3, batch("-c", "d+1", "c+0"), "at 7 [-3 @7]"}, // only the chosen list can fail
		{8, 4, batch("", "e=1 c+1 d+1 f=1", ""), "at 0 holds [ @0] [ @0] [ @0] [ @0]"},
		{9, 5, batch("", "-d e="+largestCounter, ""), "at 9 holds [ @9] [ @9]"},
		{10, 6, batch("", "d+1 e+1", ""), "at 0 holds [ @0] [" + largestCounter + " @0]"},
		{10, 7, put("e", "late"), stale}, // the failure stays true at its revision
		{11, 8, batch("", "d+1", ""), "at 11 holds [1 @11]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=-3@7 d=1@11 e="+largestCounter+"@9", 11, 7) })
}

func TestAddIsCarriedOutOnce(t *testing.T) {
	one, failing := batch("", "c+1", ""), batch("", "d=1 e+1", "")
	runSteps(t, []step{
		{5, 1, one, "at 5 holds [1 @5]"},
		{6, 2, batch("", "c+10 e=x", ""), "at 6 holds [11 @6] [ @6]"},
		{7, 1, retry(one, 4), "at 5 holds [1 @5]"},
		{7, 1, retry(batch("", "c+2", ""), 4), "*shard.InvalidError: " + errOperationIDReused.Error()},
		{8, 3, retry(failing, 4), "at 0 holds [ @0] [ @0]"},
		{9, 4, put("e", "5"), "at 9"},
		{10, 3, retry(failing, 4), "at 0 holds [ @0] [ @0]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=11@6 e=5@9", 9, 5) })
}

func TestCounterEndsWithItsLease(t *testing.T) {
	end := func(closed shard.Revision) shard.Command {
		return shard.Command{Kind: shard.KindBatch,
			Then: []shard.BatchOp{{Kind: shard.KindDeleteLeased, Key: key("c"), Lease: 9, Revision: closed}}}
	}
	runSteps(t, []step{
		{5, 1, putLeased("c", 9), "at 5"},
		{6, 2, batch("", "c+1", ""), "at 6 holds [2 @6]"},
		{7, 3, batch("", "c+1", ""), "at 7 holds [3 @7]"},
		{8, 3, retry(batch("", "c+1", ""), 6), "at 7 holds [3 @7]"},
		{8, 4, end(4), "at 0 holds [ @0]"}, // of an earlier lease with the same ID
		{0, 5, prepare(5, endLease(9, 5)), written},
		{9, 6, batch("", "c+1", ""), blockedByValue},
		{0, 5, resolve(5, 0, false), "at 0"},
		{9, 7, end(5), "at 9 holds [ @9 count 1]"},
		{10, 8, batch("", "c+1", ""), "at 10 holds [1 @10]"},
		{11, 9, end(10), "at 0 holds [ @0]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "c=1@10", 11, 5) })
}

func TestOnlyANewCounterGetsTheLeaseOfAnAdd(t *testing.T) {
	leased := func(adds string, lease shard.LeaseID) shard.Command {
		c := batch("", adds, "")
		for i := range c.Then {
			c.Then[i].Lease = lease
		}
		return c
	}
	end := func(name string, lease shard.LeaseID) shard.Command {
		return shard.Command{Kind: shard.KindBatch,
			Then: []shard.BatchOp{{Kind: shard.KindDeleteLeased, Key: key(name), Lease: lease, Revision: 6}}}
	}
	runSteps(t, []step{
		{5, 1, put("d", "1"), "at 5"},
		{6, 2, leased("c+1 d+1", 9), "at 6 holds [1 @6] [2 @6]"},
		{7, 3, leased("c+1", 8), "at 7 holds [2 @7]"},
		{8, 2, retry(leased("c+1 d+1", 9), 5), "at 6 holds [1 @6] [2 @6]"},
		{8, 4, end("c", 8), "at 0 holds [ @0]"},
		{9, 5, end("d", 9), "at 0 holds [ @0]"},
		{10, 6, end("c", 9), "at 10 holds [ @10 count 1]"},
	}, func(t *testing.T, b *fixture) { expect(t, b, "d=2@6", 10, 5) })
}

// If an add fails, here or in another shard, the transaction is decided and writes only its marker.
func TestTransactionWhoseAddFails(t *testing.T) {
	elsewhere := func(c shard.Command, fails shard.AddFails) shard.Command {
		c.Transaction.AddFails = fails
		return c
	}
	runSteps(t, []step{
		{5, 1, put("e", "x"), "at 5"},
		{6, 2, decide(2, true, batch("", "c=1 e+1", "")), "at 6 holds [ @9223372036854775807] [ @0]"},
		{0, 0, fence(2), "at 6 holds count 1"},
		{7, 3, elsewhere(decide(3, true, large("", "c=1 -d..f", "")), shard.AddFails{Then: true}),
			"at 7 holds [ @9223372036854775807] [ @9223372036854775807]"},
		{0, 0, fence(3), "at 7 holds count 1"},
		{8, 4, elsewhere(decide(4, true, batch("", "c+1", "")), shard.AddFails{Else: true}),
			"at 8 holds [1 @9223372036854775807]"},
		{0, 0, fence(4), "at 8 holds"},
		{0, 5, prepare(5, batch("", "c+1", "e+1")), "at 0 holds [2 @9223372036854775807] [ @0]"},
		{9, 6, batch("", "c+1", ""), blocked},
		{0, 5, elsewhere(resolve(5, 10, true), shard.AddFails{Then: true}), "at 0"},
		{9, 6, batch("", "c+1", ""), stale},
		{0, 7, prepare(7, batch("", "c+1", "e+1")), "at 0 holds [2 @9223372036854775807] [ @0]"},
		{0, 7, resolve(7, 11, true), "at 0"},
	}, func(t *testing.T, b *fixture) { expectSwept(t, b, "c=2@11 e=x@5", 11, 5) })
}
