package migration

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestStandbyOfAnEtcdWithV2Keys(t *testing.T) {
	t.Parallel()
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // 3.6 has no such API
		_, _ = io.WriteString(w, `{"node":{"dir":true,"nodes":[{"key":"/a"}]}}`)
	}))
	defer member.Close()
	source, target, withV2 := startEtcd(t), startStandby(t), "--from="+member.Listener.Addr().String()
	for range 2 { // the refusal records nothing
		target.standby("run", source, withV2).exits(1, "v2 API", "--skip-v2-keys")
	}
	run := target.standby("run", source, withV2, "--skip-v2-keys")
	run.says("following")
	run.Kill()

	source.put("later", "1")
	run = target.standby("run", source, withV2)
	target.reaches(source.revision())
	run.Kill()
	source.Kill()
	target.standby("promote", source, withV2, "--accept-loss", "--yes").exits(0)
}
