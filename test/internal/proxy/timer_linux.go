package proxy

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// timer is a timerfd. Go's own timers are up to a millisecond late on Linux, because the runtime waits for them with
// epoll's timeout. That would make a round trip of 2 ms take up to 4.
type timer struct {
	fd   int
	file *os.File // owns fd, and lets a read wait in the runtime's poller
}

func newTimer() (*timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return &timer{fd: fd, file: os.NewFile(uintptr(fd), "timerfd")}, nil
}

// sleep waits for a positive duration. It returns false if ctx ends first, and the timer is then unusable.
func (t *timer) sleep(ctx context.Context, d time.Duration) bool {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return false
	}
	stop := context.AfterFunc(ctx, func() { _ = t.file.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err == nil
}

func (t *timer) close() { _ = t.file.Close() }
