package revision

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var recordOfStandby = Record{Bound: 2000, Compacted: 1000,
	Role: role.Role{Number: 300, Mode: role.Following, Floor: 1000}}

func TestFormatOfRecordWithARole(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_record_with_role", *update)
	if got, err := DecodeRecord(s.Bytes("following", recordOfStandby.Encode())); got != recordOfStandby || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

// A lessor that began its term anew while it serves would miss its own writes that are in flight.
func TestOnlyAFenceInterruptsTheLessor(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{role: role.Role{Number: 1}}}
	m.group.elect(m)
	o := m.oracle()
	for _, step := range []struct {
		name    string
		role    role.Role
		changes uint64
		err     error
	}{
		{"a new leader of a promoted cluster", role.Role{Number: 1}, 0, nil},
		{"a lift that overtakes its fence", role.Role{Number: 3}, 0, nil},
		{"that fence", role.Role{Number: 2, Mode: role.Fenced}, 0, nil},
		{"another fence", role.Role{Number: 4, Mode: role.Fenced}, 1, shard.ErrStandby},
		{"its lift", role.Role{Number: 5}, 1, nil},
	} {
		assignment := role.Assignment{Role: step.role}.Encode()
		o.Serve(shard.Command{Kind: role.KindAssignOracle, Value: assignment}, func(shard.Revisions, error) {})
		m.runAll()
		r := allocateFrom(o, 1)
		m.runAll()
		if changes := o.cfg.RoleChanges.Load(); changes != step.changes || r.calls != 1 || r.err != step.err {
			t.Errorf("%s: %d changes, and an allocation gets %+v", step.name, changes, r)
		}
	}
}

// roleKV passes commands to an oracle, as the router does.
type roleKV struct{ oracle *Oracle }

func (kv roleKV) Do(c shard.Command, _ time.Duration, done func(shard.Result, error)) func() {
	kv.oracle.Serve(c, func(r shard.Revisions, err error) { done(r.Result(c.Limit), err) })
	return func() {}
}

// Callers of all kinds share a request, and each gets the answer for its own kind.
func TestRoleDecidesWhoGetsTheNewestRevision(t *testing.T) {
	for _, want := range []struct {
		mode        role.Mode
		write, read error
	}{
		{role.Serving, nil, nil}, {role.Fenced, shard.ErrStandby, nil},
		{role.Following, shard.ErrStandby, shard.ErrStandby}, {role.Copying, shard.ErrStandby, shard.ErrStandby},
	} {
		c := newCallingClient()
		c.cfg.KV = roleKV{c.cfg.Oracle}
		assignment := role.Assignment{Role: role.Role{Number: 1, Mode: want.mode}, Revision: 500}.Encode()
		c.cfg.Oracle.Serve(shard.Command{Kind: role.KindAssignOracle, Value: assignment}, func(shard.Revisions, error) {})
		c.meta.runAll()

		c.env.held = true
		write, read, asked := allocate(c.Client, 1), askNewest(c.Client), &reply{}
		c.IsAllocated(shard.MaxRevision, func(_ bool, err error) { asked.take(0, err) })
		c.env.held = false
		c.env.Drain()
		c.meta.runAll()
		if write.calls != 1 || write.err != want.write || read.calls != 1 || read.err != want.read ||
			*asked != (reply{calls: 1}) {
			t.Errorf("in mode %d a write gets %+v, a read %+v, and a question %+v", want.mode, write, read, asked)
		}
	}
}
