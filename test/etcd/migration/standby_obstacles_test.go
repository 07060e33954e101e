package migration

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func (s *store) staysAStandby() {
	s.t.Helper()
	time.Sleep(time.Second) // twenty of the promotion's rounds
	if !must(s.Status(s.t.Context(), s.address)).IsLearner {
		s.t.Fatal("the standby serves")
	}
}

func TestStandbyThatRefusesEtcdsClients(t *testing.T) {
	t.Parallel()
	dir, etcdAddress, address := t.TempDir(), porttest.Reserve(t), porttest.Reserve(t)
	kiloraft := func(line string) *process {
		return start(t, "kiloraft", strings.Fields(strings.ReplaceAll(line, "DIR", dir))...)
	}
	for _, command := range []string{"create-ca", "create-node 127.0.0.1", "create-client app --admin"} {
		kiloraft("cert " + command + " --certs-dir DIR/etcd").exits(0)
		kiloraft("cert " + command + " --certs-dir DIR/own").exits(0)
	}
	files := transport.TLSInfo{TrustedCAFile: dir + "/etcd/ca.crt",
		CertFile: dir + "/etcd/client.app.crt", KeyFile: dir + "/etcd/client.app.key"}
	source := connect(etcdAt(t, "https://"+etcdAddress, "--trusted-ca-file", files.TrustedCAFile,
		"--cert-file", dir+"/etcd/node.crt", "--key-file", dir+"/etcd/node.key"), etcdAddress, must(files.ClientConfig()))
	node := "start --standby --init-alone --memory=64MiB --http= --store DIR/store --certs-dir DIR/own --listen " + address
	admin := " --timeout=1m --certs-dir DIR/own --endpoints " + address
	both := admin + " --from-cacert DIR/etcd/ca.crt --from-cert DIR/etcd/client.app.crt " +
		"--from-key DIR/etcd/client.app.key --from " + etcdAddress
	standby := kiloraft(node)
	kiloraft("standby run" + both).says("following")
	kiloraft("standby promote"+both).exits(1, "would reject etcd clients", "--listen-client-urls",
		"nothing was changed")
	kiloraft("standby promote --dry-run --skip-client-check"+both).exits(0, "checks passed", "following")

	node += " --client-cert-auth --listen-client-urls https://" + porttest.Reserve(t)
	for _, c := range []struct {
		shows, trusts string
		code          int
		text          string
	}{{"own", "etcd", 1, "unknown authority"}, {"etcd", "own", 1, "would reject"}, {"etcd", "etcd",
		0, "checks passed"}} {
		standby.Kill()
		standby = kiloraft(node + " --trusted-ca-file DIR/" + c.trusts + "/ca.crt" +
			" --cert-file DIR/" + c.shows + "/node.crt --key-file DIR/" + c.shows + "/node.key")
		kiloraft("status --wait" + admin).exits(0)
		kiloraft("standby promote --dry-run"+both).exits(c.code, c.text)
	}
	source.put("still", "serving")
}

func TestStandbyIsNotTakenForEtcd(t *testing.T) {
	t.Parallel()
	target := startStandby(t)
	source := startEtcd(t, "--advertise-client-urls", "http://"+strings.Replace(target.address, "127.0.0.1", "0.0.0.0", 1))
	target.standby("run", source).says("following")
	target.standby("promote", source, "--dry-run", "--yes").exits(0, "whether "+source.address, "liveness probe")
	p, terminal := target.promoteAtATerminal(source)
	must(terminal.WriteString("stopped\n"))
	target.staysAStandby()
	source.Kill()
	p.exits(0, "serving")
}

// promoteAtATerminal returns when the command asks.
func (s *store) promoteAtATerminal(source *store) (*process, *os.File) {
	terminal, tty, err := pty.Open()
	must(0, err)
	defer tty.Close()
	cmd := subprocess.Command(s.t.Context(), os.Getenv("KILORAFT"),
		"standby", "promote", "--endpoints", s.address, "--from", source.address)
	cmd.Stdin, cmd.Stderr = tty, tty
	path := s.t.TempDir() + "/log"
	p := &process{must(subprocess.Start(cmd, path)), s.t, cmd}
	p.EndWithTest(s.t)
	log := must(os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0))
	s.t.Cleanup(func() { _, _ = terminal.Close(), log.Close() })
	go func() { _, _ = io.Copy(log, terminal) }()
	p.says(`Type "stopped"`)
	return p, terminal
}

func TestStandbyTakesNoRestartForAStop(t *testing.T) {
	r := newRewindable(t, "etcd")
	r.standby("promote").exits(1, "no terminal", "--await-confirmation", "--yes", "nothing was changed")
	r.source.put("not fenced", "")
	p, terminal := r.target.promoteAtATerminal(r.source)
	must(terminal.WriteString("no\n"))
	r.restart(r.target.staysAStandby)
	must(terminal.WriteString(" Stopped\n"))
	r.target.staysAStandby()
	p.Kill()

	p = r.standby("promote", "--await-confirmation")
	p.says("To confirm")
	r.machine.Kill()
	r.target.staysAStandby()
	r.standby("promote", "--source-stopped").exits(0, "serving")
	p.exits(0, "serving")
}
