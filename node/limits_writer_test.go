package node

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

func TestChangesOfLimitsShareACommit(t *testing.T) {
	var stored *limits.Set
	var commits []func(error)
	w := &limitsWriter{commit: func(edit limitsEdit, done func(*catalog.LimitsRecord, error)) {
		commits = append(commits, func(failure error) {
			if set, err := edit(stored); err == nil && failure == nil {
				stored = set
			}
			done(&catalog.LimitsRecord{Set: stored}, failure)
		})
	}}
	outcomes := map[string]error{}
	set := func(user string, rate uint64) {
		l := limits.Limit{Target: limits.Target{User: user}, Rate: rate}
		w.change(func(s *limits.Set) (*limits.Set, error) { return s.With(l) },
			func(_ *catalog.LimitsRecord, err error) { outcomes[user] = err })
	}
	set("first", 1)
	set("second", 1)
	set("invalid", 0)
	set("third", 1)
	if commits[0](nil); len(outcomes) != 1 || len(commits) != 2 {
		t.Fatalf("%d commits, and the outcomes %v", len(commits), outcomes)
	}
	commits[1](nil)
	if len(outcomes) != 4 || outcomes["invalid"] == nil || outcomes["third"] != nil || stored.Len() != 3 || len(commits) != 2 {
		t.Fatalf("%d commits, the outcomes %v, and the limits %v", len(commits), outcomes, stored.All())
	}

	for range 1 + limitsChangesMax {
		set("waits", 1)
	}
	if set("one too many", 1); !errors.Is(outcomes["one too many"], shard.ErrBusy) {
		t.Errorf("a full queue gives %v", outcomes["one too many"])
	}
	if commits[2](shard.ErrUndetermined); !errors.Is(outcomes["waits"], shard.ErrUndetermined) {
		t.Errorf("a failed commit gives %v", outcomes["waits"])
	}
	set("newcomer", 1)
	commits[3](nil)
	if commits[4](nil); stored.Len() != 5 {
		t.Errorf("the limits are %v", stored.All())
	}
}
