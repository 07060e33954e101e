package restore

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bulkload"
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

func TestFirstRevision(t *testing.T) {
	const second, gap = 1_000_000, bulkload.RevisionGap
	at := func(seconds int) time.Time { return bulkload.ClockOrigin.Add(time.Duration(seconds) * time.Second) }
	for _, c := range []struct {
		name                   string
		highest, least         client.Revision
		created, restored, now int
		want                   client.Revision // 0: ErrClock
	}{
		{"by the clock", 500, 0, 9000, 9500, 10_000, 10_000*second + gap},
		{"the same for a younger repository", 900, 0, 9900, 9950, 10_000, 10_000*second + gap},
		{"a repository that is ahead of the clock", 1 << 50, 0, 9000, 9500, 10_000, 1<<50 + 1000*second + gap},
		{"a least revision", 500, 1 << 50, 9000, 9500, 10_000, 1 << 50},
		{"a low least revision", 500, 7, 9000, 9500, 10_000, 10_000*second + gap},
		{"a clock that is a little behind", 1 << 50, 0, 9000, 9000, 8990, 1<<50 + gap},
		{"a clock that is far behind", 500, 0, 1000, 9500, 5000, 0},
		{"that clock and a least revision", 500, 1 << 50, 1000, 9500, -5000, 1 << 50},
	} {
		got, err := firstRevision(history{highest: c.highest, created: at(c.created), restored: at(c.restored)}, at(c.now), c.least)
		if got != c.want || errors.Is(err, ErrClock) != (c.want == 0) {
			t.Errorf("%s: %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}
