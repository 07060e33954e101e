package doctor

import (
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// checkCertificates finds certificates that expire soon, and authorities that do.
func checkCertificates(s *clusterState) (found []Finding) {
	for _, n := range s.now.GetNodeInfos() {
		for _, c := range n.GetExpiringCertificates() {
			found = appendAbout(found, nodeName(n.GetId()), s.describeExpiry(c))
		}
	}
	return found
}

func (s *clusterState) describeExpiry(c *pb.ExpiringCertificate) *Finding {
	what, todo := "its certificate", s.advice().renewCertificate
	if c.GetEtcdPort() {
		what, todo = "the certificate of its etcd client port", "replace the files of --cert-file and --key-file"
	}
	switch {
	case c.GetAuthority():
		what = fmt.Sprintf("the CA %q in %s, on which %s,", c.GetName(), c.GetFile(), dependents(c))
		todo = "renew or replace that CA (see \"Renewing certificates\" in docs/operating/security.md)"
	case c.GetFile() != "":
		what += " (" + c.GetFile() + ")"
	}
	f := &Finding{Severity: Warning, Todo: todo + "; the node reloads it without a restart"}
	if c.GetEtcdPort() && !c.GetAuthority() && s.advice() == &memberAdvice {
		f.Todo += "; with --auto-tls, restart the member instead"
	}
	left := c.GetExpiryUnix() - int64(s.nowUnix)
	f.What = what + " expires in " + words.Elapsed(float64(left))
	if left <= 0 {
		f.What = what + " has expired"
		f.Doing = "established connections stay open, but new ones fail; do not restart a node before the renewal"
	}
	if c.GetCritical() || left <= 0 {
		f.Severity = Critical
	}
	return f
}

// checkClientCertificates finds the certificates of connected clients that expire soon. Each has one finding, however
// many nodes report it.
func checkClientCertificates(s *clusterState) (found []Finding) {
	type client struct {
		*pb.ExpiringClient
		connections uint64
	}
	var clients []client
	for _, n := range s.now.GetNodeInfos() {
		for _, c := range n.GetExpiringClients() {
			i := slices.IndexFunc(clients, func(known client) bool {
				return known.GetName() == c.GetName() && known.GetExpiryUnix() == c.GetExpiryUnix()
			})
			if i < 0 {
				i, clients = len(clients), append(clients, client{ExpiringClient: c})
			}
			clients[i].connections += uint64(c.GetConnections())
		}
	}
	for _, c := range clients {
		found = appendAbout(found, "cluster", s.describeClientExpiry(c.ExpiringClient, c.connections))
	}
	return found
}

// describeClientExpiry gives a short-lived certificate only a note. A connection keeps the certificate of its
// handshake, so a client whose tool renews in time would otherwise cause a warning until it reconnects.
func (s *clusterState) describeClientExpiry(c *pb.ExpiringClient, connections uint64) *Finding {
	what, when := "client certificate", "has expired"
	if c.GetAuthority() {
		what = "clients' CA"
	}
	if left := c.GetExpiryUnix() - int64(s.nowUnix); left > 0 {
		when = "expires in " + words.Elapsed(float64(left))
	}
	where := "from " + c.GetAddress()
	if connections > 1 {
		where = "including one " + where
	}
	f := &Finding{Severity: Warning,
		What: fmt.Sprintf("the %s \"%s\" %s (%s, %s)", what, c.GetName(), when,
			words.Plural(connections, "connection"), where),
		Doing: "established connections stay open after the expiry, but the client cannot reconnect",
		Todo:  "renew the certificate, and make sure that the client loads it; this finding ends when it reconnects"}
	if c.GetShortLived() {
		f.Severity, f.Todo = Note, "nothing, if the client has loaded a renewed certificate; otherwise renew it"
	}
	return f
}

func dependents(c *pb.ExpiringCertificate) string {
	if c.GetEtcdPort() {
		return "its etcd client port depends"
	}
	return "its connections to other nodes depend"
}
