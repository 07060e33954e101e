package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/network/certs"
)

// TLSFiles are the files with which a command connects to an etcd.
type TLSFiles struct{ CA, Cert, Key string }

// CompleteEtcd completes e, which has endpoints and user as they were typed. The names of the flags begin with prefix.
// The password may be in a variable.
func (cc *Context) CompleteEtcd(e *etcdimport.Etcd, files TLSFiles, prefix, variable string) (err error) {
	if (files.Cert == "") != (files.Key == "") {
		return Usagef("--%[1]s-cert and --%[1]s-key must be used together", prefix)
	}
	e.Timeout = cc.Global.Timeout
	for i, text := range e.Endpoints {
		// etcd's client judges the others, like unix://etcd.sock.
		if p, err := address.Parse(text); err == nil {
			e.Endpoints[i] = strings.TrimPrefix(p.Scheme+"://", "://") + p.String()
		}
	}
	user, password, _ := strings.Cut(e.User, ":")
	if e.User = input.Clean(user); e.User != "" {
		separate, _ := cc.LookupEnv(variable)
		// Blanks and quotes may belong to a password. A line end does not.
		e.Password = cmp.Or(strings.TrimRight(password, "\r\n"), strings.TrimRight(separate, "\r\n"))
		if e.Password == "" {
			return Usagef("--%s-user: the password is missing: set %s", prefix, variable)
		}
	}
	if files.CA != "" || files.Cert != "" {
		if e.TLS, err = certs.ForeignClientConfig(files.CA, files.Cert, files.Key); err != nil {
			return fmt.Errorf("the certificates for etcd: %w", err)
		}
	}
	return nil
}
