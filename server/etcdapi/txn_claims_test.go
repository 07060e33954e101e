package etcdapi

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

// updateAll returns a transaction that compares and writes a key for each letter.
func updateAll(letters string) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for _, key := range []byte(letters) {
		r.Compare = append(r.Compare, &pb.Compare{Key: []byte{key}, Target: pb.Compare_VALUE})
		r.Success = append(r.Success, opOf(&pb.PutRequest{Key: []byte{key}}))
	}
	return r
}

func newClaimsRig(t *testing.T) *tripRig {
	r := newTripRig(t, 1)
	for _, key := range []byte("abxyz") {
		r.put([]byte{key}, 0)
	}
	return r
}

func TestOnlyRivalsAcrossShardsWaitForACommit(t *testing.T) {
	const commitTime = claimAgeMax / 5
	blind, comparing, tolerant := updateAll("axy"), updateAll("xa"), updateAll("ay")
	blind.Compare, comparing.Success = blind.Compare[:2], comparing.Success[:1]
	tolerant.Compare[0].Result = pb.Compare_GREATER
	for name, c := range map[string]struct {
		first, second *pb.TxnRequest
		commit, want  time.Duration
	}{
		"rivals":                  {updateAll("ax"), updateAll("ay"), commitTime, commitTime},
		"commit hangs":            {updateAll("ax"), updateAll("ay"), 2 * claimAgeMax, claimAgeMax},
		"other keys":              {updateAll("ax"), updateAll("by"), commitTime, 0},
		"first within one shard":  {updateAll("ab"), updateAll("ay"), commitTime, 0},
		"second within one shard": {updateAll("ax"), updateAll("ab"), commitTime, 0},
		"first writes unread key": {blind, updateAll("az"), commitTime, 0},
		"first only compares":     {comparing, updateAll("ay"), commitTime, 0},
		"second allows a change":  {updateAll("ax"), tolerant, commitTime, 0},
	} {
		inBubble(t, func(t *testing.T) {
			r := newClaimsRig(t)
			r.s.cfg.SpansShards = func(start, end []byte, _ int) bool { return start[0] < 'm' && end[0] >= 'm' }
			call := &rpc.Call{Context: t.Context(), Method: &rpc.Method{}, Caller: authn.Trusted,
				Memory: r.budget.Connection(t.Context()).NewReservation()}
			first := txn{view: kvView{s: r.s}, claimant: r.s.newClaimant(c.first)}
			if _, err := first.planAll(call, c.first); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(c.commit, first.claim())
			began := time.Now()
			_, err := r.s.Txn(call, c.second)
			longest := c.want
			if c.want == c.commit { // a random pause follows
				longest += claimAgeMax / 2
			}
			if took := time.Since(began); err != nil || took < c.want || took > longest {
				t.Errorf("%s: took %v, want %v; %v", name, took, c.want, err)
			}
			time.Sleep(c.commit)
			synctest.Wait()
			if len(r.s.claims.byKey) > 0 {
				t.Errorf("%s: %d keys are still claimed", name, len(r.s.claims.byKey))
			}
		})
	}
}

func TestKeysAreClaimedOnlyDuringTheCommit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newClaimsRig(t)
		r.s.cfg.SpansShards = func([]byte, []byte, int) bool {
			t.Error("an uncontended transaction has asked the router")
			return true
		}
		var claimed []int
		r.onTrip = func() { claimed = append(claimed, len(r.s.claims.byKey)) }
		_, trips, err := r.run(updateAll("ax"))
		if err != nil || trips != 2 || claimed[0] != 0 || claimed[1] != 2 {
			t.Errorf("claimed keys by round trip: %v; %v", claimed, err)
		}
	})
}
