package process

import (
	"cmp"
	"io"
	"log/slog"
	"net"
	"strings"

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

// startProgress is a server.Config.StartProgress. `systemctl status` shows what the start waits for.
func (s systemd) startProgress(pending error) {
	if pending == nil {
		s.notify("READY=1\nSTATUS=")
		return
	}
	s.notify("STATUS=" + strings.ReplaceAll(pending.Error(), "\n", " "))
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
		s.log.Warn("systemd was not notified", "notification", message, "err", err)
	}
}
