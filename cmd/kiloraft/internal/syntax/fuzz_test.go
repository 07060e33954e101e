package syntax

import (
	"math"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/kiloraft/kiloraft/internal/input"
)

// FuzzAccess checks that no text gives an access that it does not name.
func FuzzAccess(f *testing.F) {
	for _, text := range []string{"read", "WRITE", "read-write", "rw", "read-only", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if privilege, err := ParsePrivilege(text); err == nil && len(privilege.Names()) != 1 {
			t.Errorf("%q is the privileges %v", text, privilege.Names())
		}
		access, err := ParseAccess(text)
		if err == nil && (access != authpb.Permission_READ) != strings.ContainsAny(text, "wW") {
			t.Errorf("%q is %v", text, access)
		}
	})
}

func FuzzParsePin(f *testing.F) {
	f.Add("6 4 5", "", "6")
	f.Add("", "region=eu, zone=a", "")
	f.Add("", "region=eu", "zone=a, rack=1")
	f.Fuzz(func(t *testing.T, nodes, locality, leader string) {
		if id, tiers, _ := parseLeader(leader); id != 0 && tiers != "" {
			t.Fatalf("%q is both node %d and the locality %s", leader, id, tiers)
		}
		if pin, err := ParsePin("a/", strings.Fields(nodes), locality, leader); err == nil && pin.Check() != nil {
			t.Fatalf("%+v is accepted: %v", pin, pin.Check())
		}
	})
}

func FuzzNumbers(f *testing.F) {
	for _, text := range []string{"0", "2M", "none", "-1", "010"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, err := ParseID(text, "a node", "node list"); err == nil && id == 0 {
			t.Errorf("%q is the ID 0", text)
		}
		if bound, err := ParseBound(text, input.ParseCount); err == nil && bound > math.MaxInt64 {
			t.Errorf("%q is the bound %d", text, bound)
		}
	})
}
