package restore

import (
	"testing"
	"time"
)

// Records in clusters have this text.
const sampleIdentity = "backup c1 0001-ab 1204 1800000000000000001 0 false"

func TestIdentityKeepsItsText(t *testing.T) {
	want := identity{cluster: "c1", Point: Point{Chain: "0001-ab", Revision: 1204, Time: time.Unix(1_800_000_000, 1).UTC(), Resumed: true}}
	if got := parseIdentity(sampleIdentity, "c1"); got == nil || *got != want {
		t.Errorf("%+v", got)
	}
	want.ago, want.scope = time.Second, "prefix 00 true"
	if got := parseIdentity(sampleIdentity+` 1000000000 "prefix 00 true"`, "c1"); got == nil || *got != want {
		t.Errorf("%+v", got)
	}
	for text, cluster := range map[string]string{sampleIdentity: "c2", sampleIdentity + " more": "c1", "etcd c1 1204": "c1", "": ""} {
		if got := parseIdentity(text, cluster); got != nil {
			t.Errorf("%q for %q: %+v", text, cluster, got)
		}
	}
}

func FuzzParseIdentity(f *testing.F) {
	f.Add(sampleIdentity)
	f.Fuzz(func(t *testing.T, text string) {
		if id := parseIdentity(text, "c1"); id != nil && id.String() != text {
			t.Errorf("%q becomes %q", text, id)
		}
	})
}
