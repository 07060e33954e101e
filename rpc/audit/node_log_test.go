package audit

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestNodeLogBoundsAFloodOfLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := InNodeLog(slog.New(slog.NewTextHandler(&log, nil)))
		defer l.Close()
		refuse := func(method string, caller int) {
			l.Record(t.Context(), Event{Kind: Refusal, Action: method, From: host(caller), About: About{User: "a\nb"}})
		}
		refuse(etcdpb.KV_Put_FullMethodName, 0)
		for i := range refusalsBurst + 5000 {
			refuse(etcdpb.Auth_Authenticate_FullMethodName, i)
		}
		time.Sleep(time.Second)
		refuse(etcdpb.Auth_Authenticate_FullMethodName, 0)
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		if last := lines[len(lines)-1]; len(lines) != refusalsBurst+1 || !strings.Contains(last, "omitted=5000 ") {
			t.Errorf("%d lines; the last is %s", len(lines), last)
		}
	})
}
