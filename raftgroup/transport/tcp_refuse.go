package transport

// A handshake describes its sender at the time when it was sent. It may arrive after later ones: it has waited in the backlog of a
// paused node, or in a relay. It then names an earlier position or incarnation than this node has seen, like that of a store that went
// back in time. Both are refused, but only the second is an error.
//
// Their bytes do not tell them apart. Their senders do: a process closes a handshake's connection before it begins the next one, and
// so does its end. So the sender of a late handshake has hung up already, or is never heard again. One that hangs up only after the
// refusal was waiting for it, and has described itself as it is.

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// hangUpWait is how long the end of a connection may lag behind its handshake.
const hangUpWait = 250 * time.Millisecond

// refuseHandshake sends a refusal, and reports it unless the handshake was only late. It returns the refusal, or why it was not sent.
func (t *TCP) refuseHandshake(in *inbound, h *handshakeRequest, why *RefusedError) error {
	t.counters.refused.Add(1)
	mayBeLate := why.Reason == StaleIncarnation || (why.Reason == WentBack && !t.identities.isLater(h.Node, h.Incarnation))
	if !mayBeLate {
		t.reportRefusal(h, why)
	}
	// A snapshot's sender also has a connection for messages, which decides. A pause of this process spoils only one of two waits.
	senderWaits := mayBeLate && in.conn != nil && !in.hangsUp(hangUpWait/2) && !in.hangsUp(hangUpWait/2)
	if err := in.stream.Send(appendRefusal(nil, why), nil); err != nil {
		return err
	}
	if senderWaits && in.hangsUp(t.cfg.HandshakeTimeout) && t.ctx.Err() == nil {
		t.reportRefusal(h, why)
	}
	return why
}

// reportRefusal logs a refusal, and keeps it for the doctor.
func (t *TCP) reportRefusal(h *handshakeRequest, why *RefusedError) {
	t.cfg.Witness.noteRefusal(h.Node, h.Address, why)
	switch {
	case why.Reason == TooOld && h.Versions == clusterversion.Initial: // its next request may name the true versions
		t.logOnce(slog.LevelWarn, h.Node,
			"rejected a node that sent no cluster version; it will reconnect at once unless its binary is too old", why)
	case why.Reason != NotReady:
		t.logOnce(slog.LevelError, h.Node, "rejected a connection from a node", why)
	}
}

// hangsUp reports whether the connection ends within a time. It discards what arrives.
func (in *inbound) hangsUp(within time.Duration) bool {
	_ = in.conn.SetReadDeadline(time.Now().Add(within)) // if the connection is closed, the read says so
	_, err := io.CopyN(io.Discard, in.conn, unreadBytesMax)
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}
