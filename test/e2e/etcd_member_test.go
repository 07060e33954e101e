package e2e

import (
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestCommandsFindAMember(t *testing.T) {
	cputest.Long(t)
	ca := certstest.NewAuthority(t, "etcd")
	peer := ca.Issue("a", certstest.Options{Server: true, NotAfter: time.Now().AddDate(1, 0, 0)})
	for _, scheme := range []string{"http", "https"} {
		dir := t.TempDir()
		command := func(args ...string) *exec.Cmd {
			cmd := subprocess.Command(t.Context(), binaryPath, args...)
			cmd.Dir = dir
			return cmd
		}
		member := subprocess.StartInTest(t, command("etcd", "--memory=64MiB", "--listen-client-urls=http://127.0.0.1:0",
			"--listen-peer-urls", scheme+"://"+porttest.Reserve(t), "--peer-trusted-ca-file", ca.CertFile,
			"--peer-cert-file", peer.CertFile, "--peer-key-file", peer.KeyFile))
		if _, err := member.AwaitLog(time.Minute, "ready to serve"); err != nil {
			t.Fatal(err)
		}

		failure, _ := command("status", "--endpoints", porttest.Reserve(t)).CombinedOutput()
		_, advice, found := strings.Cut(string(failure), "here: kiloraft ")
		if out, err := command(strings.Fields(advice)...).CombinedOutput(); !found || err != nil {
			t.Errorf("%s\nThat gives %v: %s", failure, err, out)
		}
		findings, _ := command(strings.Fields(strings.Replace(advice, "status", "doctor -o json", 1))...).Output()
		expectCleanDoctor(t, string(findings))
		web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		r, err := web.Get(regexp.MustCompile(`[^"]*/console/`).FindString(member.Log()))
		if err != nil || r.Body.Close() != nil || r.StatusCode != http.StatusOK {
			t.Errorf("the logged console: %v, %v", r, err)
		}

		if err := member.Stop(syscall.SIGTERM, time.Minute); err != nil {
			t.Fatal(err)
		}
		acceptLoss := func(store string) string {
			out, _ := command("debug", "accept-loss", "--yes", "--store", store).CombinedOutput()
			return string(out)
		}
		if got, want := acceptLoss("default.etcd"), acceptLoss("default.etcd/member/kiloraft"); got != want {
			t.Errorf("the data directory gives %s, and its store %s", got, want)
		}
	}
}
