package doctor

import (
	"fmt"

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
	}
	if c.GetCritical() || left <= 0 {
		f.Severity = Critical
	}
	return f
}

func dependents(c *pb.ExpiringCertificate) string {
	if c.GetEtcdPort() {
		return "its etcd client port depends"
	}
	return "its connections to other nodes depend"
}
