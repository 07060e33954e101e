package dnscache

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/dnstest"
)

// Go takes its search domains only from /etc/resolv.conf, so the test runs again in a mount namespace of its own.
func TestAFailureInASearchDomainIsNoDeletion(t *testing.T) {
	const variable = "DNSCACHE_TEST_RESOLV_CONF"
	if conf := os.Getenv(variable); conf != "" {
		if err := syscall.Mount(conf, "/etc/resolv.conf", "", syscall.MS_BIND, ""); err != nil {
			t.Skip(err) //lacking: the right to mount
		}
		for response, want := range map[string]string{"127.0.0.1": "[127.0.0.1]", "SERVFAIL": "failed",
			"REFUSED": "failed", "NXDOMAIN": "deleted"} {
			script("short"+dnstest.Domain, response, "")
			if got := outcome(t, "short", "127.0.0.1"); got != want {
				t.Errorf("%s: got %s, want %s", response, got, want)
			}
		}
		return
	}
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(conf, []byte("search "+dnstest.Domain[1:]+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+conf)
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, Unshareflags: syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}}
	output, err := child.CombinedOutput()
	switch {
	case child.Process == nil || strings.Contains(string(output), "--- SKIP"):
		t.Skipf("cannot use a mount namespace: %v\n%s", err, output) //lacking: user namespaces
	case err != nil:
		t.Errorf("%v\n%s", err, output)
	}
}
