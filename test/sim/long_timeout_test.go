package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// A node's requests to the meta shard outlast a failover that takes longer than their default timeouts.
func TestRequestsOutlastALongElectionTimeout(t *testing.T) {
	cputest.Long(t)
	f := failover{shards: 1, electionTimeout: 12 * time.Second}
	script := func(s *Script) {
		v := f.arrange(s, 1)
		n, began := v[1].node, s.run.loop.now
		s.Pause(v[0], 20*time.Second)
		s.Sleep(ms)
		waiting, failures := 0, error(nil)
		expect := func(name string) func(error) {
			waiting++
			return func(err error) {
				if took := s.run.loop.now - began; err != nil || took < 11*time.Second {
					failures = errors.Join(failures, fmt.Errorf("%s has returned %v after %v", name, err, took))
				}
				s.After(ms, func() { waiting-- })
			}
		}
		request, revision := expect("a request without a timeout"), expect("the allocation of a revision")
		policy, cutoffs := expect("a read of the policy"), expect("a read of the cutoffs")
		n.Router().Do(shard.Command{Kind: shard.KindAllocate}, 0, func(_ shard.Result, err error) { request(err) })
		n.Revisions().Allocate(1, func(_ shard.Revision, err error) { revision(err) })
		n.Policy().Read(func(_ *auth.View, err error) { policy(err) })
		n.ReadCutoffs(func(_ replica.Cutoffs, err error) { cutoffs(err) })
		s.Until("all calls have returned", func() bool { return waiting == 0 })
		s.Require(failures == nil, "%v", failures)
	}
	if _, err := Run(scripted{script, f.adjust}.config(t, *startFlag)); err != nil {
		t.Error(err)
	}
}
