package auth

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

// sampleHistory returns a change of each kind, and the policy before each and after the last.
func sampleHistory(t testing.TB) (policies []*Policy, changes []Change) {
	p, all := &Policy{}, Permission{Access: Read, Key: []byte("a"), RangeEnd: []byte("b")}
	policies = append(policies, p.Clone())
	step := func(err error) {
		previous := policies[len(policies)-1]
		if err != nil || ChangesMin(previous, p) > 1 {
			t.Fatalf("change %d counts as %d; %v", p.Revision, ChangesMin(previous, p), err)
		}
		policies = append(policies, p.Clone())
		changes = append(changes, Change{previous.Revision, p.Revision, 300, 1e18, Difference(previous, p)})
	}
	step(p.AddUser(Root, []byte("hash"), false))
	step(p.GrantRole(Root, Root))
	step(p.Enable(bytes.Repeat([]byte{7}, TokenKeyBytes)))
	step(p.AddUser("app", nil, true))
	step(p.AddRole("reader"))
	step(p.GrantPermission("reader", all))
	step(p.GrantRole("app", "reader"))
	step(p.GrantPermission("reader", Permission{Access: ReadWrite, Key: all.Key, RangeEnd: all.RangeEnd}))
	step(p.SetPassword(Root, []byte("other")))
	step(p.DeleteRole("reader"))
	step(p.DeleteUser("app"))
	p.Disable()
	step(nil)
	return policies, changes
}

func TestChangesLeadBackToEachPolicy(t *testing.T) {
	policies, changes := sampleHistory(t)
	last := policies[len(changes)]
	for i, want := range policies {
		got, err := last.Before(changes[i:])
		if want.TokenKey = nil; err != nil || got.Enabled != want.Enabled || !bytes.Equal(got.encode(), want.encode()) {
			t.Errorf("before change %d: %+v, want %+v; %v", i+1, got, want, err)
		}
	}
	if _, err := last.Before(changes[:len(changes)-1]); err == nil {
		t.Error("changes with a gap are accepted")
	}
}

func TestFormatOfChanges(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_policy_changes", *update)
	_, changes := sampleHistory(t)
	got, err := DecodeChanges(s.Bytes("changes", AppendChanges(nil, changes...)))
	if err != nil || !reflect.DeepEqual(got, changes) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func FuzzChanges(f *testing.F) {
	policies, changes := sampleHistory(f)
	f.Add(AppendChanges(nil, changes...))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		decoded, err := DecodeChanges(encoded)
		before, undoErr := policies[len(changes)].Before(decoded)
		if errors.Join(err, undoErr) != nil {
			return
		}
		if _, err := DecodePolicy(before.encode()); err != nil {
			t.Errorf("the changes lead to an invalid policy: %v", err)
		}
	})
}
