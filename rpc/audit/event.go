package audit

import (
	"context"
	"encoding/json"
	"net"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
)

// Kind says what an event is, and so how much of it the log takes.
type Kind string

const (
	// Change is an administrative call of a caller who may make it, whether it succeeded or not. Every one is recorded.
	Change Kind = "change"
	// Compaction is a change that programs make on a timer. After a caller's first ones, one in each hour is recorded.
	Compaction Kind = "compaction"
	// Routine is a call that a backup or a restore repeats every few seconds. It is limited like a Compaction, for each action. Those
	// beyond the limit are not counted: a line about them every few seconds would be no less.
	Routine Kind = "routine"
	// Refusal is a call, login or handshake of a caller who may not make it.
	Refusal Kind = "refusal"
	// omission is a line that counts the events that the file lacks.
	omission Kind = "omitted"
)

// Event is one line of the log.
type Event struct {
	Kind Kind
	// Action is the full name of an RPC ("/etcdserverpb.Auth/UserAdd"), or a few words ("native get").
	Action string
	// User is the user that the caller has proven to be, if any.
	User string
	// From and Certificate are taken from the context's gRPC peer if they are zero.
	From        net.Addr
	Certificate certs.Identity
	// Request is the call's protobuf request, if it was read. It fills About.
	Request any
	About   About
	// Err is what the caller was answered. Its text must have no secret.
	Err error
}

// line is an event as the file has it.
type line struct {
	Time    string       `json:"time"`
	Kind    Kind         `json:"kind"`
	Node    shard.NodeID `json:"node,omitempty"`
	Who     who          `json:"who,omitzero"`
	Action  string       `json:"action,omitempty"`
	About   about        `json:"about,omitzero"`
	Outcome string       `json:"outcome,omitempty"`
	Error   string       `json:"error,omitempty"`
	tally                // of an omission
}

type who struct {
	User            string     `json:"user,omitempty"`
	Certificate     string     `json:"certificate,omitempty"`
	CertificateRole certs.Role `json:"certificate_role,omitempty"`
	Address         string     `json:"address,omitempty"`
}

// tally counts events by their kind.
type tally struct {
	Refusals    int `json:"refusals,omitempty"`
	Compactions int `json:"compactions,omitempty"`
	Changes     int `json:"changes,omitempty"`
}

func (t *tally) count(kind Kind) {
	switch kind {
	case Refusal:
		t.Refusals++
	case Compaction:
		t.Compactions++
	default:
		t.Changes++
	}
}

func (t *tally) add(other tally) {
	t.Refusals += other.Refusals
	t.Compactions += other.Compactions
	t.Changes += other.Changes
}

func (t *tally) total() int { return t.Refusals + t.Compactions + t.Changes }

// takePeer completes the caller from the peer of a call.
func (e *Event) takePeer(ctx context.Context) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return
	}
	if e.From == nil {
		e.From = p.Addr
	}
	if e.Certificate != (certs.Identity{}) {
		return
	}
	if own, ok := certs.CallerFromContext(ctx); ok {
		e.Certificate = own.Identity
	} else if foreign, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(foreign.State.PeerCertificates) > 0 {
		e.Certificate.Name = foreign.State.PeerCertificates[0].Subject.CommonName // a role that it claims means nothing
	}
}

func (e *Event) line() line {
	l := line{
		Kind: e.Kind, Action: text(shortAction(e.Action)), About: e.about(), Outcome: "ok",
		Who: who{User: text(e.User), Certificate: text(e.Certificate.Name), CertificateRole: e.Certificate.Role},
	}
	if e.From != nil {
		l.Who.Address = e.From.String()
	}
	if e.Err != nil {
		l.Outcome, l.Error = "failed", text(status.Convert(e.Err).Message())
	}
	if e.Kind == Refusal {
		l.Outcome = "refused"
	}
	return l
}

func (l line) encode(node shard.NodeID, now time.Time) []byte {
	l.Node, l.Time = node, now.UTC().Format("2006-01-02T15:04:05.000Z")
	encoded, _ := json.Marshal(l) // strings and numbers cannot fail
	return append(encoded, '\n')
}

// shortAction turns "/etcdserverpb.Auth/UserAdd" into "Auth.UserAdd". A path of HTTP stays as it is.
func shortAction(action string) string {
	service, method, isRPC := strings.Cut(strings.TrimPrefix(action, "/"), "/")
	if !isRPC || action[0] != '/' || !strings.Contains(service, ".") {
		return action
	}
	return service[strings.LastIndexByte(service, '.')+1:] + "." + method
}

// textBytesMax is what a line keeps of one name, key or error. The longest name of a user fits.
const textBytesMax = 256

// text cuts a caller's text, and escapes what is not printable. JSON alone would pass invalid UTF-8 as U+FFFD, and a terminal's
// control characters to whoever prints a field.
func text[T string | []byte](s T) string {
	var b strings.Builder
	quoted := strconv.Quote(string(s[:min(len(s), textBytesMax)]))
	b.WriteString(strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`))
	if len(s) > textBytesMax {
		b.WriteString("…")
	}
	return b.String()
}
