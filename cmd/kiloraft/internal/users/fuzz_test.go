package users

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
)

// FuzzAccess checks that no text gives an access that it does not name.
func FuzzAccess(f *testing.F) {
	for _, text := range []string{"read", "WRITE", "read-write", "rw", "read-only", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		access, err := parseAccess(text)
		if err == nil && (access != authpb.Permission_READ) != strings.ContainsAny(text, "wW") {
			t.Errorf("%q is %v", text, access)
		}
	})
}
