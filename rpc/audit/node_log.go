package audit

import (
	"context"
	"log/slog"
	"strings"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// InNodeLog returns the Log of a node that has no file for it. As in etcd, the node's own log then has the refused
// logins, and the changes of users, roles and revocations. It has no keys, and no other events.
func InNodeLog(logger *slog.Logger) *Log {
	return &Log{logger: logger, limiter: newLimiter(), inNodeLog: true}
}

func (l *Log) recordInNodeLog(ctx context.Context, e *Event) {
	_, changesPrivilege := e.Request.(*pb.PrivilegeRequest)
	_, revokes := e.Request.(*pb.RevokeCertificateRequest)
	if !changesPrivilege && !revokes && !strings.HasPrefix(e.Action, "/etcdserverpb.Auth/") {
		return
	}
	level, message := slog.LevelInfo, "changed users or roles"
	if revokes {
		message = "changed the revoked certificates"
	}
	var fields []slog.Attr
	if e.Kind == Refusal {
		omitted, ok := l.admitToNodeLog(e)
		if !ok {
			return
		}
		level, message = slog.LevelWarn, "authentication rejected"
		if omitted > 0 {
			fields = append(fields, slog.Int("omitted", omitted))
		}
	} else { // the node's log drops a line that equals a recent one
		fields = append(fields, slog.Uint64("number", l.loggedChanges.Add(1)))
	}
	line := e.line()
	for _, f := range [][2]string{
		{"action", line.Action}, {"user", line.About.User}, {"role", line.About.Role}, {"access", line.About.Access},
		{"privilege", line.About.Privilege}, {"name", line.About.Name}, {"serial", line.About.Serial},
		{"remote", line.Who.Address}, {"by", line.Who.User}, {"certificate", line.Who.Certificate},
		{"outcome", line.Outcome}, {"error", line.Error},
	} {
		if f[1] != "" {
			fields = append(fields, slog.String(f[0], f[1]))
		}
	}
	if line.About.Undo {
		fields = append(fields, slog.Bool("undo", true))
	}
	if line.About.DryRun {
		fields = append(fields, slog.Bool("dry_run", true))
	}
	l.logger.LogAttrs(ctx, level, message, fields...)
}

// admitToNodeLog reports whether a refusal is within its limits, and how many were omitted before it.
func (l *Log) admitToNodeLog(e *Event) (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.limiter.allows(e, time.Now()) {
		l.omitted.Refusals++
		return 0, false
	}
	omitted, l.omitted = l.omitted.Refusals, tally{}
	return omitted, true
}
