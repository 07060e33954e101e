package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
)

// The command starts itself again in new network, mount and PID namespaces. Nothing that it
// creates there is visible outside. The kernel removes everything when the inner command ends,
// for any reason, because that is the first process of its PID namespace.

// innerVariable is set in the environment of the inner command.
const innerVariable = "KILORAFT_CHAOS_INNER"

// innerReportFD is where the inner command writes why it cannot continue. It closes the file if
// it can.
const innerReportFD = 3

// runInNamespaces runs the command in new namespaces and returns its exit code. If ran is false,
// the caller runs the command itself: either this is the inner command, or cfg.noNamespaces says
// why there are no namespaces.
func runInNamespaces(cfg *config) (code int, ran bool) {
	if os.Getenv(innerVariable) != "" {
		report := os.NewFile(innerReportFD, "report")
		if err := prepareInner(); err != nil {
			fmt.Fprint(report, err)
			os.Exit(1)
		}
		_ = report.Close()
		return 0, false
	}
	if cfg.noNamespaces != "" {
		return 0, false
	}
	if _, err := exec.LookPath("ip"); err != nil {
		cfg.noNamespaces = "there is no command ip (Debian's package iproute2)"
		return 0, false
	}
	code, err := startInner(cfg)
	if err != nil {
		cfg.noNamespaces = err.Error()
		return 0, false
	}
	return code, true
}

// startInner runs the inner command. It returns an error if the inner command could not start.
func startInner(cfg *config) (code int, err error) {
	// The kernel kills the inner command when the thread that started it ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// Interrupts are passed on to the inner command, which cleans up.
	interrupts := make(chan os.Signal, 8)
	signal.Notify(interrupts, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(interrupts)
	report, write, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer report.Close()
	// Both commands report the same seed, even if it was chosen here.
	cmd := exec.Command("/proc/self/exe", append(os.Args[1:], fmt.Sprintf("--seed=%d", cfg.seed))...)
	cmd.Args[0] = os.Args[0]
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), innerVariable+"=1")
	cmd.ExtraFiles = []*os.File{write}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
		Setpgid:    true, // Ctrl-C reaches the inner command only through this one
	}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	err = cmd.Start()
	_ = write.Close()
	if err != nil {
		return 0, fmt.Errorf("namespaces are refused: %w", err)
	}
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		for {
			select {
			case s := <-interrupts:
				_ = cmd.Process.Signal(s)
			case <-ended:
				return
			}
		}
	}()
	why, readErr := io.ReadAll(report)
	err = cmd.Wait()
	switch {
	case len(why) > 0:
		return 0, errors.New(string(why))
	case readErr != nil:
		return 0, readErr
	case err != nil && cmd.ProcessState.ExitCode() < 0:
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return 1, nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

// prepareInner mounts what the inner command needs, and starts its loopback interface.
func prepareInner() error {
	if os.Getpid() != 1 {
		return fmt.Errorf("process %d is not the first one of its PID namespace", os.Getpid())
	}
	for _, m := range []struct {
		source, target, kind string
		flags                uintptr
	}{
		{"none", "/", "", syscall.MS_REC | syscall.MS_PRIVATE}, // keeps mounts private
		{"proc", "/proc", "proc", 0},
		{"run", "/run", "tmpfs", 0}, // for the names of network namespaces
	} {
		if err := syscall.Mount(m.source, m.target, m.kind, m.flags, ""); err != nil {
			return fmt.Errorf("mounting %s is refused: %w", m.target, err)
		}
	}
	return ip("link", "set", "lo", "up")
}

// ip runs the ip command.
func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %v: %w: %s", args, err, out)
	}
	return nil
}

// mountSmallDisk mounts a file system of a limited size.
func mountSmallDisk(folder string, bytes int64) error {
	return syscall.Mount("store", folder, "tmpfs", 0, fmt.Sprintf("size=%d", bytes))
}

func unmount(folder string) error { return syscall.Unmount(folder, 0) }

// fill lets a file take all free space of a small disk.
func fill(name string) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	defer file.Close()
	for offset, size := int64(0), int64(16<<20); size > 0; {
		switch err := syscall.Fallocate(int(file.Fd()), 0, offset, size); {
		case err == nil:
			offset += size
		case errors.Is(err, syscall.ENOSPC):
			size /= 2
		case !errors.Is(err, syscall.EINTR):
			return err
		}
	}
	return nil
}
