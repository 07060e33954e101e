package process

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// systemd speaks the protocol of sd_notify(3).
type systemd struct {
	socket string // "" unless a unit of Type=notify has started the process
	log    *slog.Logger
}

func findSystemd(cc *cli.Context, log *slog.Logger) systemd {
	return systemd{socket: cc.Variable("NOTIFY_SOCKET"), log: log}
}

// ready lets `systemctl start` return, and dependent units start.
func (s systemd) ready() { s.notify("READY=1") }

// startProgress is a server.Config.StartProgress. `systemctl status` shows what the start waits for. A stalled node
// completes its start, because the unit has no timeout and the machine's boot waits for it.
func (s systemd) startProgress(pending error) {
	if pending == nil {
		s.notify("READY=1\nSTATUS=")
		return
	}
	message := "STATUS=" + strings.ReplaceAll(pending.Error(), "\n", " ")
	if errors.Is(pending, describe.ErrStalled) {
		s.log.Warn("this node is not ready, but systemd is no longer waiting for it; do not stop any other node",
			"err", pending)
		message = "READY=1\n" + message
	}
	s.notify(message)
}

// memberProgress returns startProgress for a member, whose start usually ends with ready. It is silent until a stall.
func (s systemd) memberProgress() func(pending error) {
	stalled := false
	return func(pending error) {
		stalled = stalled || errors.Is(pending, describe.ErrStalled)
		if stalled {
			s.startProgress(pending)
		}
	}
}

func (s systemd) notify(message string) {
	if s.socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", s.socket)
	if err == nil {
		_, err = io.WriteString(conn, message)
		err = cmp.Or(err, conn.Close())
	}
	if err != nil {
		s.log.Warn("failed to notify systemd", "notification", message, "err", err)
	}
}
