package standin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// Start starts a server in a process group of its own. Its data folder and its log are in dir.
func Start(dir, addr, join string) (*subprocess.Process, error) {
	command := os.Getenv("ETCD_COMMAND")
	if command == "" {
		return nil, errors.New("ETCD_COMMAND is not set")
	}
	cmd := subprocess.Command(context.Background(), "/bin/sh", "-c", "exec "+command)
	cmd.Env = append(cmd.Env, "ADDR="+addr, "JOIN="+join, "DIR="+filepath.Join(dir, "member"))
	cmd.SysProcAttr.Setpgid = true
	return subprocess.Start(cmd, filepath.Join(dir, "standin.log"))
}

// StartTemporary starts a server on a free port. stop kills it and removes its data.
func StartTemporary() (addr string, stop func(), err error) {
	addr, release, err := porttest.Hold()
	if err != nil {
		return "", nil, err
	}
	dir, err := os.MkdirTemp("", "standin")
	if err != nil {
		return "", nil, err
	}
	server, err := Start(dir, addr, "")
	if err != nil {
		return "", nil, err
	}
	return addr, func() {
		_ = syscall.Kill(-server.ID(), syscall.SIGKILL)
		<-server.Ended()
		_ = os.RemoveAll(dir)
		release()
	}, nil
}

// AwaitReady returns when the server at addr is healthy, or with an error after a minute. It asks /health, which needs no user.
func AwaitReady(addr string) (err error) {
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		var response *http.Response
		if response, err = client.Get("http://" + addr + "/health"); err != nil {
			continue
		}
		_ = response.Body.Close()
		if response.StatusCode == http.StatusOK {
			return nil
		}
		err = errors.New(response.Status)
	}
	return fmt.Errorf("%s is not ready: %w", addr, err)
}

// Forward passes the connections of l on to the address target, until l fails.
func Forward(l net.Listener, target string) error {
	for {
		in, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer in.Close()
			out, err := net.Dial("tcp", target)
			if err != nil {
				return
			}
			defer out.Close()
			go func() { io.Copy(out, in); out.Close() }()
			io.Copy(in, out)
		}()
	}
}
