package apps

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	standbyPage     = "../../../docs/etcd/standby.md"
	balancerAddress = "10.0.2.1:2379"
	etcdAddress     = "10.0.0.1:2379"
	standbyAddress  = "10.0.1.1:2379"
)

// The code blocks of the page's move, in their order.
const (
	blockMember = iota
	blockMemberLog
	blockVariables
	blockRun
	blockStatus
	blockBalancerFile
	blockBalancer
	blockCheck
	blockPromote
	blockStopEtcd
	blockPromoted
	blockRemoveEtcd
)

// TestMoveFromEtcd types the page's move, under clients that cannot list both clusters.
func TestMoveFromEtcd(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	if isControl() {
		t.Skip("etcd has no standby")
	}
	m := &move{shell: newShell(t)}
	m.prepareMachines()
	m.startEtcd()
	m.enableUsers()

	m.startStandby()
	m.start("run.log", m.block(blockVariables)+m.block(blockRun))
	m.await("the copy", func() error { return m.typeCommands(blockStatus) })
	m.write("haproxy.cfg", m.block(blockBalancerFile))
	m.restartBalancer()
	m.awaitOutput("HAProxy", probeOf(balancerAddress))

	server := startAPIServerOn(m.shell, []string{balancerAddress}, kubeadmClient)
	server.awaitCaches(server.newestVersion())
	locks := m.takeLocks()
	work := server.startWork("--retry 60 --retry-delay 1") // a write to a fenced etcd gets status 500
	load := server.startSecretLoad()
	work.awaitWrites(10)
	check(t, m.typeCommands(blockCheck))
	load.endPhase("before the promotion", false)

	m.promote()
	work.awaitWrites(5)
	locks.expectKept()
	load.endPhase("from the promotion on", true)
	work.awaitWrites(10)
	load.endPhase("afterwards", false)
	load.finish(m.connectTo(standbyAddress, "root", clientv3.Config{}))
	work.finish()
	m.kill(server.process.ID())

	m.expectNoWayBack()
}

// move has all machines of the page in one folder.
type move struct {
	shell
	etcd, standby []*subprocess.Process
	balancer      *subprocess.Process
}

func (m *move) block(index int) string { return blockOf(m.T, standbyPage, "Move from etcd", index) }

// prepareMachines creates the addresses and files of the page's table. The authority is the one that kubeadm makes.
func (m *move) prepareMachines() {
	m.run(loneKubeadm + "nodes() { :; }\n" + pageBlock(m.T, "kubeadm", 0) + `
		cp pki/etcd/ca.{crt,key} .
		for ip in 10.0.{0,1}.{1,2,3} 10.0.2.1; do
			ip address add $ip/32 dev lo
			names+=,IP:$ip
		done
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=member -keyout member.key -out member.crt \
			-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false -addext subjectAltName=${names#,}`)
	m.createCertificate("root", "ca")
	m.createCertificate("nobody", "ca")
	m.run("cat nobody.crt nobody.key >probe.pem")
}

// memberCommand returns the page's command for the member with a number from 1.
func (m *move) memberCommand(number int) string {
	own := fmt.Sprintf("name=k%[1]d ip=10.0.1.%[1]d\nexec ", number)
	return strings.Replace(strings.TrimSpace(m.block(blockMember)), "name=k1 ip=10.0.1.1\n", own, 1)
}

// startEtcd gives etcd the standby's flags, and kubeadm's interval of progress reports.
func (m *move) startEtcd() {
	forEtcd := strings.NewReplacer("kiloraft etcd --standby", "etcd --watch-progress-notify-interval 5s",
		"10.0.1.", "10.0.0.", "k1", "e1", "k2", "e2", "k3", "e3")
	m.etcd = nil
	for n := 1; n <= 3; n++ {
		m.etcd = append(m.etcd, m.start(fmt.Sprintf("e%d.log", n), forEtcd.Replace(m.memberCommand(n))))
	}
	for n := 1; n <= 3; n++ {
		m.awaitOutput("etcd", probeOf(fmt.Sprintf("10.0.0.%d:2379", n)))
	}
}

func (m *move) enableUsers() {
	root := m.connectTo(etcdAddress, "root", clientv3.Config{})
	m.addRole(root, "app", onPrefix(readWrite, "/locks/"))
	m.addUser(root, user{name: "app", password: "secret", role: "app"})
	m.addUser(root, user{name: "kube-apiserver-etcd-client", role: "root"})
	m.addUser(root, user{name: "root", role: "root"})
	m.must(root.AuthEnable(m.ctx()))
}

func (m *move) startStandby() {
	for n := 1; n <= 3; n++ {
		m.standby = append(m.standby, m.start(fmt.Sprintf("k%d.log", n), m.memberCommand(n)))
	}
	for _, member := range m.standby {
		m.awaitLines(member, m.block(blockMemberLog))
	}
}

func (m *move) restartBalancer() {
	if m.balancer != nil {
		m.kill(m.balancer.ID())
	}
	m.balancer = m.start("haproxy.log", m.block(blockBalancer))
}

func (m *move) connectTo(address, certificate string, config clientv3.Config) *clientv3.Client {
	config.Endpoints = []string{address}
	own := m.path(certificate)
	return m.connect(config, transport.TLSInfo{TrustedCAFile: "ca.crt", CertFile: own + ".crt", KeyFile: own + ".key"})
}

// probeOf returns a command that succeeds if any server answers at the address, even a fenced one.
func probeOf(address string) string {
	return "curl -fsS -m 1 --cacert ca.crt --cert probe.pem https://" + address + "/version"
}

// promote runs the command at a terminal, which script(1) provides.
func (m *move) promote() {
	_, typed, _ := strings.Cut(m.block(blockPromote), "\n$ ")
	command, question, _ := strings.Cut(typed, "\n")
	promotion := m.start("promote.log", m.block(blockVariables)+
		fmt.Sprintf("mkfifo keyboard; script -qefc %q /dev/null <>keyboard", command))
	m.awaitLines(promotion, question)
	asked := time.Now()
	const systemctl = `systemctl() { if [ $1 = kill ]; then kill -$3 $pid || true; else kill $pid; fi; }`
	for _, member := range m.etcd {
		m.run(fmt.Sprintf("pid=%d\n%s\n%s", member.ID(), systemctl, m.block(blockStopEtcd)))
	}
	for _, member := range m.etcd {
		if !member.EndsWithin(patience) {
			m.Fatal("etcd does not stop")
		}
	}
	m.run("echo stopped 1<>keyboard")
	m.awaitLines(promotion, m.block(blockPromoted))
	check(m.T, promotion.Wait())
	m.Logf("the promotion has ended %.1f s after its question", time.Since(asked).Seconds())
}

// expectNoWayBack starts etcd again. Kiloraft is down meanwhile, so any answer through HAProxy is etcd's.
func (m *move) expectNoWayBack() {
	m.startEtcd()
	m.signalStandby(syscall.SIGSTOP)
	m.restartBalancer()
	m.expectNoAnswer("after a restart of HAProxy")

	m.signalStandby(syscall.SIGCONT)
	m.awaitOutput("Kiloraft behind HAProxy", probeOf(balancerAddress))
	m.must(m.connectTo(etcdAddress, "root", clientv3.Config{}).AlarmDisarm(m.ctx(), &clientv3.AlarmMember{}))
	m.must(m.balancer.AwaitLog(patience, "etcd/etcd1 is UP"))
	m.signalStandby(syscall.SIGKILL)
	m.expectNoAnswer("without its alarm")

	m.run(m.block(blockRemoveEtcd))
	m.restartBalancer()
	m.expectNoAnswer("after the last step")
}

func (m *move) signalStandby(signal syscall.Signal) {
	for _, member := range m.standby {
		check(m.T, member.Signal(signal))
	}
}

// expectNoAnswer asks for longer than HAProxy needs to find a killed server down.
func (m *move) expectNoAnswer(when string) {
	m.Helper()
	for began := time.Now(); time.Since(began) < 6*time.Second; time.Sleep(20 * time.Millisecond) {
		if answer, err := m.try(probeOf(balancerAddress)); err == nil {
			m.Fatalf("etcd gets clients %s: %s", when, answer)
		}
	}
	if !m.balancer.Running() {
		m.Fatal("HAProxy has ended", when)
	}
}

// typeCommands runs the commands of a console block. Each must print the lines below it.
func (m *move) typeCommands(block int) error {
	for _, typed := range strings.Split(m.block(block), "\n$ ")[1:] {
		command, shown, _ := strings.Cut(typed, "\n")
		output, err := m.try(m.block(blockVariables) + command)
		if err != nil {
			return err
		}
		if err := hasLines(output, shown); err != nil {
			return err
		}
	}
	return nil
}

func (m *move) awaitLines(p *subprocess.Process, shown string) {
	m.Helper()
	m.await("the page's output", func() error {
		ended := !p.Running()
		err := hasLines(p.Log(), shown)
		if ended {
			check(m.T, err)
		}
		return err
	})
}

var (
	anyNumber = regexp.MustCompile(`\d+`)
	ellipsis  = regexp.MustCompile(` ?… ?`)
)

// hasLines returns an error unless the output has each line that a page shows. Numbers and "…" may differ.
func hasLines(output, shown string) error {
	for line := range strings.Lines(shown) {
		pattern := anyNumber.ReplaceAllString(regexp.QuoteMeta(strings.TrimSpace(line)), `\d+`)
		if !regexp.MustCompile(`(?m)^` + ellipsis.ReplaceAllString(pattern, ".*") + `\r?$`).MatchString(output) {
			return fmt.Errorf("the line %q is not in:\n%s", line, subprocess.LastLines(output, 12))
		}
	}
	return nil
}
