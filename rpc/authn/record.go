package authn

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/rpc/audit"
)

// metrics counts refusals and logins. No label has a name or an address, which callers choose.
type metrics struct {
	refusals *prometheus.CounterVec
	logins   *prometheus.CounterVec
	hashes   prometheus.Counter
}

// The values of the label "reason".
const (
	reasonNoIdentity   = "no_identity"
	reasonInvalidToken = "invalid_token"
	reasonDenied       = "permission_denied"
)

// The values of the label "outcome".
const (
	outcomeOK        = "ok"
	outcomeFailed    = "failed"
	outcomeThrottled = "throttled"
)

func newMetrics() metrics {
	m := metrics{
		refusals: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "kiloraft_auth_refusals_total",
			Help: "Total number of requests rejected by authentication or authorization, by reason: no_identity, " +
				"invalid_token or permission_denied."}, []string{"reason"}),
		logins: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "kiloraft_auth_logins_total",
			Help: "Total number of password logins, by outcome: ok, failed or throttled."}, []string{"outcome"}),
		hashes: prometheus.NewCounter(prometheus.CounterOpts{Name: "kiloraft_auth_password_hashes_total",
			Help: "Total number of bcrypt hashes computed to verify or set a password."}),
	}
	for _, outcome := range []string{outcomeOK, outcomeFailed, outcomeThrottled} {
		m.logins.WithLabelValues(outcome)
	}
	for _, reason := range []string{reasonNoIdentity, reasonInvalidToken, reasonDenied} {
		m.refusals.WithLabelValues(reason)
	}
	return m
}

// Collectors returns the metrics.
func (a *Authenticator) Collectors() []prometheus.Collector {
	return []prometheus.Collector{a.metrics.refusals, a.metrics.logins, a.metrics.hashes}
}

// Record puts an event of the caller's call into the audit log, with the caller's user. It also counts a refusal.
func (c Caller) Record(ctx context.Context, e audit.Event) {
	e.User = c.User()
	if c.IsClientOnPeerPort() {
		e.Certificate = c.certificate // its connection shows the role of a node
	}
	switch a := c.authenticator; {
	case a == nil:
	case e.Kind == audit.Refusal:
		a.RecordRefusal(ctx, e)
	default:
		a.audit.Record(ctx, e)
	}
}

// RecordRefusal counts a refusal, and puts it into the audit log. It sets the event's kind.
func (a *Authenticator) RecordRefusal(ctx context.Context, e audit.Event) {
	e.Kind = audit.Refusal
	a.metrics.refusals.WithLabelValues(reasonOf(e.Err)).Inc()
	a.audit.Record(ctx, e)
}

func reasonOf(refusal error) string {
	switch {
	case errors.Is(refusal, rpctypes.ErrGRPCUserEmpty), refusal == ErrAnonymous:
		return reasonNoIdentity
	case errors.Is(refusal, rpctypes.ErrGRPCInvalidAuthToken):
		return reasonInvalidToken
	}
	return reasonDenied
}
