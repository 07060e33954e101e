package process

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/env/child"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/network/certs"
)

// demoNode is a node of a demo, which is a process.
type demoNode struct {
	number        int // from 1
	address, http string
	logPath       string
	cmd           *exec.Cmd
	exited        chan struct{} // closed when the process has ended
	stopping      atomic.Bool   // the demo stops the process
}

// startNode starts a node. All but number 1 join its cluster.
func (d *demo) startNode(number int, ports *reservedPorts) (*demoNode, error) {
	name := "node" + strconv.Itoa(number)
	n := &demoNode{number: number, logPath: filepath.Join(d.dir, name+".log"), exited: make(chan struct{})}
	n.address, n.http = ports.take(2*number-2), ports.take(2*number-1)
	args := []string{"start", "--store", filepath.Join(d.dir, name), "--listen", n.address, "--http", n.http}
	if d.secure {
		args = append(args, "--certs-dir", d.certsDir())
	} else {
		args = append(args, "--insecure")
	}
	if limit := d.MemoryLimit(); limit > 0 { // the nodes share it
		args = append(args, "--memory", input.FormatSize(defaultStoreBytes(limit/int64(d.nodeCount))))
	}
	if number > 1 {
		args = append(args, "--join", d.nodes[0].address)
	}
	log, err := os.OpenFile(n.logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the process has a copy
	n.cmd = exec.Command(d.binary, args...)
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.Env = withoutFlagVariables(os.Environ())
	// A process group of its own keeps Ctrl-C from the node. The demo stops it after the command
	// of --exec has ended.
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	child.DieWithParent(n.cmd.SysProcAttr)
	if err := n.cmd.Start(); err != nil {
		return nil, fmt.Errorf("node %d: %w", number, err)
	}
	d.nodes = append(d.nodes, n)
	go func() {
		_ = n.cmd.Wait() // ProcessState has the result
		close(n.exited)
	}()
	return n, nil
}

// withoutFlagVariables removes the variables that stand for flags: those of the demo are not
// for its nodes.
func withoutFlagVariables(environ []string) []string {
	return slices.DeleteFunc(environ, func(e string) bool { return strings.HasPrefix(e, "KILORAFT_") })
}

// withoutClusterVariables removes the variables that name certificates or a context: those of the user are for
// another cluster.
func withoutClusterVariables(environ []string) []string {
	return slices.DeleteFunc(environ, func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return name == cli.EnvName("certs-dir") || name == cli.EnvName("client") || name == cli.EnvName("context")
	})
}

// onFailure calls do, on a goroutine, if the process exits before the demo stops it.
func (n *demoNode) onFailure(do func()) {
	go func() {
		<-n.exited
		if !n.stopping.Load() {
			do()
		}
	}()
}

// failure returns how the process exited, and the end of its log.
func (n *demoNode) failure() *cli.VerbatimError {
	text := fmt.Sprintf("node %d has exited (%v)", n.number, n.cmd.ProcessState)
	if log := lastLines(n.logPath, 10); log != "" {
		text += ":\n" + log
	}
	return &cli.VerbatimError{Text: text}
}

// lastLines returns the last lines of a file, or "" if it cannot be read.
func lastLines(path string, count int) string {
	const tailBytes = 16 << 10
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	tail := make([]byte, min(info.Size(), tailBytes))
	n, _ := f.ReadAt(tail, info.Size()-int64(len(tail)))
	lines := bytes.Split(bytes.TrimRight(tail[:n], "\n"), []byte("\n"))
	return string(bytes.Join(lines[max(len(lines)-count, 0):], []byte("\n")))
}

// demoClient is the client whose certificate the users of a secure demo have.
const demoClient = "demo"

func (d *demo) certsDir() string { return filepath.Join(d.dir, "certs") }

// createCerts sets the demo's credentials. A secure demo gets a CA, one certificate for all
// nodes, and one for a client with the role admin.
func (d *demo) createCerts() error {
	if !d.secure {
		d.creds = certs.Plaintext()
		return nil
	}
	r := certs.Request{Dir: d.certsDir()}
	if _, err := certs.CreateCA(r); err != nil {
		return err
	}
	if _, err := certs.CreateNode(r, []string{"localhost", net.IPv4(127, 0, 0, 1).String(), net.IPv6loopback.String()}); err != nil {
		return err
	}
	if _, err := certs.CreateClient(r, demoClient, true); err != nil {
		return err
	}
	source, err := certs.OpenClient(r.Dir, demoClient, d.Logger("warn"))
	if err != nil {
		return err
	}
	d.creds = source.ClientCredentials()
	return nil
}

// firstDemoPort is the port of the first node, if it is free.
const firstDemoPort = 7400

// reservedPorts keeps ports from other programs until the nodes listen there.
type reservedPorts struct{ listeners []net.Listener }

// reservePorts reserves n loopback ports: those from firstDemoPort on that are free, and any
// others in place of the rest.
func reservePorts(n int) (*reservedPorts, error) {
	r := &reservedPorts{}
	for i := range n {
		l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(firstDemoPort+i))
		if err != nil {
			l, err = net.Listen("tcp", "127.0.0.1:0")
		}
		if err != nil {
			r.release()
			return nil, fmt.Errorf("no free port: %w", err)
		}
		r.listeners = append(r.listeners, l)
	}
	return r, nil
}

// take frees the i-th port for its node, and returns its address.
func (r *reservedPorts) take(i int) string {
	_ = r.listeners[i].Close()
	return r.listeners[i].Addr().String()
}

func (r *reservedPorts) release() {
	for _, l := range r.listeners {
		_ = l.Close() // an error if the port was taken
	}
}
