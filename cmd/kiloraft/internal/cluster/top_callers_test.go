package cluster

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestTopCallers(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{Status: clitest.HealthyStatus(), Callers: []*kiloraftpb.CallerRow{
		{Node: 1, Host: "10.0.0.7", Certificate: "job", Method: "KV/Range", Prefix: "/a/", Calls: 9, Seconds: 60,
			MaxSeconds: 7.7, ResponseBytes: 1 << 20},
		{Node: 2, Host: "10.0.0.8", Method: "KV/Txn", Calls: 1000, Seconds: 2, MaxSeconds: 0.004, FailedCompares: 999},
		{Node: 2, Host: "10.0.0.9", Method: "Watch/Watch", Prefix: "/b/", Watches: 3000, UnreadSeconds: 31},
	}})
	top := func(flags string) clitest.Result {
		return clitest.Command{}.Run(t, strings.Fields("top --endpoints "+address+" "+flags)...)
	}
	top("--callers --since 30m --sort Failed-Compares").Is(t, cli.ExitDone, `calls in the last 30m 0s

NODE  CALLER        METHOD    PREFIX  CALLS  TIME   LONGEST  SENT  RECEIVED  ERRORS  FAILED COMPARES
2     10.0.0.8      KV/Txn    –       1,000  2.0 s  4.0 ms   0 B   0 B       0       999
1     job@10.0.0.7  KV/Range  /a/     9      60 s   7.7 s    0 B   1.0 MiB   0       0

NODE  CALLER    METHOD       PREFIX  WATCHES  REQUESTS  RECEIVED  UNREAD
2     10.0.0.9  Watch/Watch  /b/     3,000    0         0 B       31 s
`, "")
	if r := top(""); !strings.Contains(r.Stdout, "job@10.0.0.7") {
		t.Errorf("top alone lacks the callers: %+v", r)
	}
	for flags, says := range map[string]string{"--since 5m": "needs --callers", "--callers --since 2h": "at most 1h",
		"--callers --sort id": "unread_seconds", "--sort calls": "reads"} {
		if r := top(flags); r.Code != cli.ExitUsage || !strings.Contains(r.Stderr, says) {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}

func TestTopCallersShowsTheSortedFigureOnANarrowScreen(t *testing.T) {
	calls := callerRecord{Node: 1, Host: "192.168.100.200", User: "kube-apiserver-etcd-client",
		Method: "Lease/LeaseKeepAlive", Prefix: "/registry/validatingwebhookconfigurations/", Calls: 1e6, Seconds: 60}
	watches := calls
	watches.Seconds, watches.Watches = 0, 7
	for key, heading := range map[string]string{"seconds": "TIME", "max_seconds": "LONGEST", "calls": "CALLS",
		"errors": "ERRORS", "failed_compares": "FAILED COMPARES", "bytes": "SENT  RECEIVED", "request_bytes": "SENT",
		"response_bytes": "RECEIVED", "watches": "WATCHES", "unread_seconds": "UNREAD"} {
		for _, width := range []int{60, 80, 120} {
			var b strings.Builder
			err := (&callersRecord{Callers: []callerRecord{calls, watches}, sortKey: key}).write(&b, 22, width)
			screen := screenText("", b.String(), width, 24, false)
			if err != nil || !strings.Contains(screen, heading) || (width >= 80 && !strings.Contains(screen, calls.Host)) {
				t.Errorf("by %s in %d columns: %v\n%s", key, width, err, &b)
			}
		}
	}
}
