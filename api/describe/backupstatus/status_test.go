package backupstatus

import (
	"strings"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

var now = time.Date(2027, 1, 15, 8, 0, 0, 0, time.UTC)

func ago(seconds int) int64 { return now.Add(-time.Duration(seconds) * time.Second).UnixNano() }

// expectText checks that a text has all parts of want, which are separated by bars. An empty want stands for no text.
func expectText(t *testing.T, got, want string) {
	t.Helper()
	for part := range strings.SplitSeq(want, "|") {
		if !strings.Contains(got, part) || want == "" && got != "" {
			t.Errorf("%q, want %q", got, part)
		}
	}
}

func TestSummaryAndAlarm(t *testing.T) {
	copying := &pb.FullCopy{BytesDone: 1 << 30, BytesTotal: 4 << 30}
	for name, c := range map[string]struct {
		age            int
		backup         *pb.Backup
		summary, alarm string
	}{
		"none":  {0, nil, "not configured|kiloraft backup run", ""},
		"fresh": {60, &pb.Backup{Owner: "h:1", Location: "/b", RestorableRevision: 1234, RestorableUnixNanos: ago(60), UpdatedUnixNanos: ago(1)}, "restorable up to 2027-01-15T07:59:00Z (1m|ago), revision 1234, in /b", ""},
		"stuck": {61, &pb.Backup{Owner: "h:1", RestorableUnixNanos: ago(61), UpdatedUnixNanos: ago(1)}, "restorable up to", "1m 1s ago|running but not making progress|log|h:1"},
		"trouble": {90, &pb.Backup{Owner: "h:1", RestorableUnixNanos: ago(90), UpdatedUnixNanos: ago(1), Trouble: "full\x1b[2J", Copy: copying}, "restorable up to",
			`last error: "full\x1b[2J"|1.0 GiB of about 4.0 GiB`},
		"silent":          {90, &pb.Backup{Owner: "h:1", RestorableUnixNanos: ago(90), UpdatedUnixNanos: ago(85)}, "restorable up to", "(h:1) has not reported for 1m 25s|kiloraft backup stop"},
		"stopped":         {90, &pb.Backup{RestorableUnixNanos: ago(90), UpdatedUnixNanos: ago(85)}, "restorable up to", "was stopped 1m 25s ago"},
		"first copy":      {4, &pb.Backup{Owner: "h:1", BeganUnixNanos: ago(9000), UpdatedUnixNanos: ago(4), Copy: copying}, "nothing is restorable yet|1.0 GiB of about 4.0 GiB", ""},
		"stuck copy":      {70, &pb.Backup{Owner: "h:1", BeganUnixNanos: ago(9000), UpdatedUnixNanos: ago(4), Copy: copying}, "nothing is restorable yet", "not making progress"},
		"copy in trouble": {4, &pb.Backup{Owner: "h:1", BeganUnixNanos: ago(9000), UpdatedUnixNanos: ago(4), Copy: copying, Trouble: "the chain broke"}, "nothing", "the chain broke"},
	} {
		t.Run(name, func(t *testing.T) {
			s := &pb.BackupStatus{Backup: c.backup, AgeSeconds: float64(c.age), NowUnixNanos: now.UnixNano()}
			expectText(t, Summary(s), c.summary)
			var alarm string
			if condition := Alarm(s); condition != nil {
				alarm = condition.String()
			}
			expectText(t, alarm, c.alarm)
		})
	}
}

func TestRestoresNameTheirCommand(t *testing.T) {
	for silence, abandoned := range map[int]bool{60: false, 61: true} {
		s := &pb.BackupStatus{NowUnixNanos: now.UnixNano(), Restore: &pb.Restore{Phase: "loading", Description: "/b", Command: "kiloraft restore", UpdatedUnixNanos: ago(silence)}}
		for _, c := range []*Condition{Restore(s), PrefixRestore(s, &pb.PrefixRestore{Description: "/b", Command: "kiloraft restore", UpdatedUnixNanos: ago(silence)})} {
			if expectText(t, c.String(), "restored from /b|`kiloraft restore`"); (c.Todo != "") != abandoned {
				t.Errorf("after %d s: %+v", silence, c)
			}
		}
	}
}
