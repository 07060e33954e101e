package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/env/child"
	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	maxDemoNodes = 32
	// demoReadyTimeout is the least time that the cluster has to become ready, with demoShardTimeout more for
	// each shard.
	demoReadyTimeout = 60 * time.Second
	demoShardTimeout = 10 * time.Millisecond
	// demoStopTimeout is the time that a process has to stop before it is killed.
	demoStopTimeout = 10 * time.Second
)

func demoCommand(cc *cli.Context) *cobra.Command {
	var d demo
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a cluster on this machine to try Kiloraft",
		Long: "Run a cluster of real processes on this machine until you press Ctrl-C. The data is stored in a " +
			"temporary directory, which is removed when the demo exits.\n\n" +
			"In a terminal, the demo starts with one shard, like the examples in the manual. In a script (with " +
			"--exec, or with redirected output), it starts with eight. Pass --shards to choose the number.\n\n" +
			"With --exec, the demo waits until all nodes are live and all shards are replicated, and then runs the " +
			"command with `sh -c`. It sets KILORAFT_ENDPOINTS and adds this binary to PATH as `kiloraft`. With " +
			"--secure, it also sets KILORAFT_CERTS_DIR. When the command exits, the demo stops the cluster and " +
			"returns the command's exit code.",
		Example: `  kiloraft demo
  kiloraft demo --shards 1 --exec 'kiloraft bench put --shards 8 --keep; kiloraft shard list'`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case d.nodeCount < 1 || d.nodeCount > maxDemoNodes:
				return cli.Usagef("--nodes: must be between 1 and %d, got %d", maxDemoNodes, d.nodeCount)
			case d.shards < 1 || d.shards > maxInitialShards:
				return cli.Usagef("--shards: must be between 1 and %d, got %d", maxInitialShards, d.shards)
			case cmd.Flags().Changed("exec") && strings.TrimSpace(d.command) == "":
				return cli.Usagef("--exec: must not be empty")
			}
			d.Context = cc
			// Scripts may rely on the default number of shards.
			if !cmd.Flags().Changed("shards") && d.command == "" && cc.IsTerminal(cc.Stdout) {
				d.shards = 1
			}
			return d.run(cmd.Context())
		},
	}
	cmd.Flags().IntVar(&d.nodeCount, "nodes", 3, "run `N` nodes")
	cmd.Flags().IntVar(&d.shards, "shards", 8, initialShardsHelp)
	cmd.Flags().Lookup("shards").DefValue = "1 in a terminal, 8 in a script"
	cmd.Flags().BoolVar(&d.secure, "secure", false, "create certificates, and use mutual TLS on every port")
	cmd.Flags().StringVar(&d.command, "exec", "", "run the shell command `CMD` on the cluster, then stop")
	cli.IgnoreGlobalFlags(cmd, "context")
	cli.WarnOfContext(cmd, "the demo starts a cluster of its own")
	return cmd
}

// demo is a cluster of child processes. All of them have ended when run returns. If the demo is
// killed, the operating system kills its nodes, where it can (see child.DieWithParent).
type demo struct {
	*cli.Context
	nodeCount, shards int
	command           string
	secure            bool

	creds  credentials.TransportCredentials // for the demo's own requests
	binary string                           // path of this program
	dir    string
	nodes  []*demoNode
}

func (d *demo) run(ctx context.Context) (err error) {
	// Linux kills children when the thread that started them ends, not the process. So one
	// thread starts them all, and outlives them.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	if d.binary, err = os.Executable(); err != nil {
		return err
	}
	if d.dir, err = os.MkdirTemp("", "kiloraft-demo-"); err != nil { // mode 0700
		return err
	}
	defer func() {
		d.stop()
		if removeErr := os.RemoveAll(d.dir); err == nil {
			err = removeErr
		}
	}()
	if err = d.createCerts(); err != nil {
		return err
	}
	d.printf("kiloraft demo: %s, %s, data in a temporary directory (removed on exit)\n\n",
		words.Plural(uint64(d.nodeCount), "node"), words.Plural(uint64(d.shards), "shard"))
	status, err := d.start(ctx)
	if err != nil {
		if ctx.Err() != nil && d.command == "" {
			return nil // Ctrl-C during the start is not a failure
		}
		return err
	}
	if d.command != "" {
		return d.runCommand(ctx)
	}
	d.printInstructions(status)
	d.waitForInterrupt(ctx)
	d.printf("\nstopping the cluster\n")
	return nil
}

// printf writes to standard output, unless that belongs to the command of --exec.
func (d *demo) printf(format string, args ...any) {
	if d.command == "" {
		fmt.Fprintf(d.Stdout, format, args...)
	}
}

// readyTimeout returns the time that the cluster has to become ready.
func (d *demo) readyTimeout() time.Duration {
	return max(demoReadyTimeout+time.Duration(d.shards)*demoShardTimeout, d.Global.Timeout)
}

// start starts the nodes, one after the other so that the order of their IDs is that of their
// ports. It returns when all are live and every shard is replicated.
func (d *demo) start(ctx context.Context) (*kiloraftpb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, d.readyTimeout())
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	ports, err := reservePorts(2 * d.nodeCount)
	if err != nil {
		return nil, err
	}
	defer ports.release()
	for i := range d.nodeCount {
		n, err := d.startNode(i+1, ports)
		if err != nil {
			return nil, err
		}
		n.onFailure(func() { fail(n.failure()) })
		if i == 0 {
			if err := d.createCluster(ctx); err != nil {
				return nil, err
			}
		}
		live := uint64(i + 1)
		if _, err := d.waitForStatus(ctx, func(s *kiloraftpb.StatusResponse) bool { return s.GetNodesLive() >= live }); err != nil {
			return nil, err
		}
	}
	ready := func(s *kiloraftpb.StatusResponse) bool {
		return s.GetNodesLive() >= uint64(d.nodeCount) && hasShards(s, d.shards)
	}
	status, err := d.waitForStatus(ctx, ready)
	if err != nil {
		return nil, err
	}
	// The cluster is ready before its leaders are spread over the nodes. Wait a moment for that,
	// so that a benchmark does not measure one node. Nothing else depends on it.
	balanceCtx, stop := context.WithTimeout(ctx, connection.BalanceTimeout)
	defer stop()
	balanced := func(s *kiloraftpb.StatusResponse) bool { return ready(s) && connection.LeadersBalanced(s) }
	if s, err := d.waitForStatus(balanceCtx, balanced); err == nil {
		status = s
	}
	return status, context.Cause(ctx)
}

// createCluster creates the cluster on the first node.
func (d *demo) createCluster(ctx context.Context) error {
	c, err := connection.Dial(connection.Target{Endpoints: []string{d.nodes[0].address}, Creds: d.creds})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = createCluster(ctx, c, &kiloraftpb.InitRequest{Shards: uint32(d.shards)})
	return d.startError(ctx, err)
}

// waitForStatus asks the first node until ready reports true. It fails when a node exits.
func (d *demo) waitForStatus(ctx context.Context, ready func(*kiloraftpb.StatusResponse) bool) (*kiloraftpb.StatusResponse, error) {
	c, err := connection.Dial(connection.Target{Endpoints: []string{d.nodes[0].address}, Creds: d.creds})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	s, err := d.WaitWithProgress(ctx, c, ready)
	if err != nil {
		return nil, d.startError(ctx, err)
	}
	return s, nil
}

// startError returns the error of a start that failed with err: perhaps a node has exited.
func (d *demo) startError(ctx context.Context, err error) error {
	var exited *cli.VerbatimError
	switch {
	case err == nil:
		return nil
	case errors.As(context.Cause(ctx), &exited):
		return exited
	case errors.Is(err, context.DeadlineExceeded):
		return d.notReadyError(strings.TrimPrefix(err.Error(), context.DeadlineExceeded.Error()+": "))
	}
	return err
}

// notReadyError returns an error with what is missing and the last lines of the nodes' logs,
// which are removed with the folder.
func (d *demo) notReadyError(missing string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "the cluster is not ready after %s: %s", words.Duration(d.readyTimeout()), missing)
	for _, n := range d.nodes {
		fmt.Fprintf(&b, "\nnode %d:\n%s", n.number, lastLines(n.logPath, 5))
	}
	return &cli.VerbatimError{Text: b.String()}
}

// printInstructions prints the nodes, and commands to try.
func (d *demo) printInstructions(status *kiloraftpb.StatusResponse) {
	leaders := map[string]uint64{}
	for _, n := range status.GetNodeInfos() {
		leaders[n.GetAddress()] = n.GetLeaders()
	}
	scheme, exportCerts := "http", ""
	if d.secure {
		scheme, exportCerts = "https", "\n  export KILORAFT_CERTS_DIR="+d.certsDir()
	}
	for _, n := range d.nodes {
		d.printf("  node %-2d %-15s  %s://%-15s  %s\n", n.number, n.address, scheme, n.http, words.Plural(leaders[n.address], "leader"))
	}
	d.printf("\nThe console: %s://%s/console/\n", scheme, d.nodes[0].address)
	if d.secure {
		d.printf("In your browser, trust ca.crt as a CA and import the client certificate that this command creates:\n"+
			"  openssl pkcs12 -export -in %[1]s.crt -inkey %[1]s.key -out %[1]s.p12\n", filepath.Join(d.certsDir(), "client."+demoClient))
	}
	d.printf(`
Try, in another terminal:
  export KILORAFT_ENDPOINTS=%s%[3]s
  %[2]s kv put hello world
  %[2]s kv scan
  %[2]s bench put --shards 8 --keep --duration 10s
  %[2]s shard list
  %[2]s status
Or with etcd's own tools:
  %[4]s put hello world
Ctrl-C stops the cluster.
`, d.endpoints(), programName(), exportCerts, d.etcdctl())
}

// etcdctl returns that command with the flags that reach the cluster.
func (d *demo) etcdctl() string {
	command := "etcdctl --endpoints " + d.endpoints()
	if d.secure {
		command += fmt.Sprintf(" --cacert %[1]s/ca.crt --cert %[1]s/client.%[2]s.crt --key %[1]s/client.%[2]s.key", d.certsDir(), demoClient)
	}
	return command
}

// endpoints returns the addresses of all nodes, as --endpoints takes them.
func (d *demo) endpoints() string {
	return strings.Join(output.ConvertAll(d.nodes, func(n *demoNode) string { return n.address }), ",")
}

// waitForInterrupt returns when ctx ends. A node that exits before, perhaps because the user
// has killed it, is reported, and the others continue.
func (d *demo) waitForInterrupt(ctx context.Context) {
	for _, n := range d.nodes {
		n.onFailure(func() {
			if ctx.Err() == nil {
				fmt.Fprintf(d.Stderr, "kiloraft: demo: %v\n", n.failure())
			}
		})
	}
	<-ctx.Done()
}

// runCommand runs the command of --exec, and returns its exit code as an ExitError. When ctx
// ends, the command is stopped.
func (d *demo) runCommand(ctx context.Context) error {
	path, err := d.commandPath()
	if err != nil {
		return fmt.Errorf("--exec: %w", err)
	}
	cmd := exec.Command("sh", "-c", d.command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = d.Stdin, d.Stdout, d.Stderr
	cmd.Env = append(withoutClusterVariables(os.Environ()), "KILORAFT_ENDPOINTS="+d.endpoints(), "PATH="+path)
	if d.secure {
		cmd.Env = append(cmd.Env, "KILORAFT_CERTS_DIR="+d.certsDir())
	}
	// On a terminal the command must stay in the foreground, and gets Ctrl-C itself. Elsewhere it
	// has a process group of its own, so that signals reach all that the shell has started.
	ownGroup := !output.IsTerminal(d.Stdin)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: ownGroup}
	child.DieWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("--exec: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err = <-exited:
	case <-ctx.Done():
		err = stopCommand(cmd.Process, ownGroup, exited)
	}
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &exit):
		return &cli.ExitError{Code: shellExitCode(exit.ProcessState)}
	}
	return fmt.Errorf("--exec: %w", err)
}

// commandPath returns the PATH of the command of --exec. In it `kiloraft` is this program, even if
// its file has another name, like kiloraft-0.2.0-linux-amd64.
func (d *demo) commandPath() (string, error) {
	path := filepath.Dir(d.binary) + string(os.PathListSeparator) + os.Getenv("PATH")
	if filepath.Base(d.binary) == "kiloraft" {
		return path, nil
	}
	links, err := filepath.Abs(filepath.Join(d.dir, "bin"))
	if err != nil {
		return "", err
	}
	if err := os.Mkdir(links, 0o700); err != nil {
		return "", err
	}
	return links + string(os.PathListSeparator) + path, os.Symlink(d.binary, filepath.Join(links, "kiloraft"))
}

// stopCommand sends SIGTERM to a command, then SIGKILL. A command on a terminal already has the
// signal of Ctrl-C, and gets SIGTERM only if it does not stop.
func stopCommand(p *os.Process, ownGroup bool, exited chan error) error {
	signals := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}
	if ownGroup {
		signalProcess(p, ownGroup, syscall.SIGTERM)
		signals = signals[1:]
	}
	for _, s := range signals {
		select {
		case err := <-exited:
			return err
		case <-time.After(demoStopTimeout):
			signalProcess(p, ownGroup, s)
		}
	}
	return <-exited
}

// shellExitCode returns the exit code that a shell would report: 128 and the signal for a
// process that was killed.
func shellExitCode(s *os.ProcessState) int {
	if w, ok := s.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return 128 + int(w.Signal())
	}
	return s.ExitCode()
}

func signalProcess(p *os.Process, group bool, s syscall.Signal) {
	pid := p.Pid
	if group {
		pid = -pid
	}
	_ = syscall.Kill(pid, s) // fails only if the process has ended
}

// stop stops all nodes at once, and waits until they have ended.
func (d *demo) stop() {
	for _, n := range d.nodes {
		n.stopping.Store(true)
		_ = n.cmd.Process.Signal(syscall.SIGTERM)
	}
	timeout, cancel := context.WithTimeout(context.Background(), demoStopTimeout)
	defer cancel()
	for _, n := range d.nodes {
		select {
		case <-n.exited:
		case <-timeout.Done():
			_ = n.cmd.Process.Kill()
			<-n.exited
		}
	}
}

// programName returns the name by which the user called this program, for commands to copy.
func programName() string {
	if len(os.Args) > 0 && strings.Contains(os.Args[0], "/") {
		return os.Args[0]
	}
	return "kiloraft"
}
