package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// remoteShell replaces ssh and scp. A machine is the folder machines/HOST, and only the listed commands run there, with
// its own /etc. Those that need root do nothing.
const remoteShell = `
scp() { local target=${@: -1}; target=${target#root@}; cp "${@:1:$#-1}" "machines/${target/:/}"; }
ssh() (
  cd "machines/${1#root@}" || exit; shift; line="$*"
  case ${line%% *} in
  apt-get | chown) ;;
  cat | grep | sed) eval "${line//\/etc\//./etc/}" ;;
  *) echo "the test has no stand-in for: $line" >&2; exit 127 ;;
  esac
)`

// operator is a reader with machines that have Kiloraft's package, and with the CA and an admin certificate in certs/.
type operator struct {
	*reader
	nodes map[string]*localcluster.Node // by host
}

func newOperator(t *testing.T, host string) *operator {
	o := &operator{reader: newReader(t, host), nodes: map[string]*localcluster.Node{}}
	o.run(remoteShell)
	o.do("kiloraft cert create-ca --certs-dir certs/ca",
		"kiloraft cert create-client ops --admin --ca-dir certs/ca --certs-dir certs/ops",
		"export KILORAFT_CERTS_DIR=certs/ops KILORAFT_ENDPOINTS="+firstNodes)
	return o
}

const firstNodes = "n1.example.org:7400,n2.example.org:7400,n3.example.org:7400"

// do types commands whose output does not matter.
func (o *operator) do(lines ...string) {
	o.t.Helper()
	for _, line := range lines {
		o.typeCommand(line)
	}
	if o.t.Failed() {
		o.t.FailNow()
	}
}

// addMachine installs the package on a machine. It has neither a certificate nor variables yet.
func (o *operator) addMachine(name string) {
	host := o.translate(name)
	o.do(fmt.Sprintf("mkdir -p machines/%[1]s/etc/{kiloraft,default} machines/%[1]s/var/lib/kiloraft", host))
	n := &localcluster.Node{LogFile: o.path(host, "journal")}
	o.nodes[host] = n
	o.t.Cleanup(func() {
		if n.Kill(); o.t.Failed() {
			o.t.Logf("%s:\n%s", name, n.Tail(10))
		}
	})
}

func (o *operator) path(host, name string) string {
	return filepath.Join(o.dir, "machines", host, name)
}

// startCluster starts n1.example.org, n2.example.org and so on, one for each locality. Their node IDs are in that order.
func (o *operator) startCluster(localities ...string) {
	for i, locality := range localities {
		name := fmt.Sprintf("n%d.example.org", i+1)
		o.addMachine(name)
		file, join := o.path(o.translate(name), "/etc/default/kiloraft"), "KILORAFT_JOIN="+firstNodes+"\n"
		variables := fmt.Sprintf("KILORAFT_ADVERTISE=%s:7400\nKILORAFT_LOCALITY=%s\n", name, locality)
		o.do(fmt.Sprintf("kiloraft cert create-node %[1]s --ca-dir certs/ca --certs-dir certs/%[1]s", name),
			fmt.Sprintf("scp certs/%[1]s/* root@%[1]s:/etc/kiloraft/", name))
		start := fmt.Sprintf("ssh root@%s systemctl start kiloraft", name)
		if i == 0 { // with the list, the first three would bootstrap the cluster, and get their IDs in any order
			writeFile(o.t, file, o.translate(variables))
			o.do(start, "kiloraft init --endpoints n1.example.org:7400 --timeout 1m")
		}
		writeFile(o.t, file, o.translate(variables+join))
		if i > 0 {
			o.do(start)
		}
		o.await(name, o.nodes[o.translate(name)].LogFile, func() bool {
			return strings.Contains(o.run("kiloraft node list").Stdout, o.translate(name))
		})
	}
	o.do("kiloraft status --wait")
}

var (
	unitCommand = regexp.MustCompile(`^ssh root@(\S+) (?:systemctl (.*) kiloraft|(reboot))$`)
	execStart   = regexp.MustCompile(`(?m)^ExecStart=\S+ (.*)$`)
)

// typeCommand is typeLine, but also takes the place of systemd. Unlike systemctl, it does not wait for a node to catch up.
func (o *operator) typeCommand(text string) output {
	o.t.Helper()
	m := unitCommand.FindStringSubmatch(o.translate(text))
	if m == nil {
		return o.typeLine(text)
	}
	host, verb := m[1], m[2]+m[3]
	switch verb {
	case "start", "enable --now":
		o.startUnit(host)
	case "stop", "disable --now":
		o.stopUnit(host)
	case "reboot":
		o.stopUnit(host)
		o.startUnit(host)
	default:
		o.t.Fatalf("the test has no stand-in for: %s", text)
	}
	return output{}
}

// startUnit runs the command of kiloraft.service with the variables of a machine.
func (o *operator) startUnit(host string) {
	unit := strings.ReplaceAll(readFile(o.t, deployDir+"kiloraft.service"), "\\\n", "")
	args := strings.NewReplacer("=/", "=./", "0.0.0.0", host).Replace(execStart.FindStringSubmatch(unit)[1])
	script := `cd "$0" && set -a && . etc/default/kiloraft && exec "$1" ` + args
	if err := o.nodes[host].Exec("bash", "-c", script, o.path(host, ""), binaryPath); err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) stopUnit(host string) {
	if err := o.nodes[host].Stop(syscall.SIGTERM); err != nil {
		o.t.Fatal(err)
	}
}
