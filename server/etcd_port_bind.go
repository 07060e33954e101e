package server

import (
	"net"
	"slices"

	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/listener"
)

// bindEtcdPort loads the certificates of the etcd port, and opens its sockets. The other ports are bound.
func (s *server) bindEtcdPort(plan *etcdPortPlan, all *listener.Connections) (err error) {
	p := &etcdPort{strangers: listener.NewStrangers()}
	s.etcdPort = p
	if plan.tls != nil {
		if p.certs, err = certs.OpenForeignPort(*plan.tls, s.log); err != nil {
			return err
		}
	}
	if s.cfg.Peers != nil {
		s.security.source.SetClientPort(p.certs)
	}
	// A wildcard goes first, because it makes the sockets of other URLs with its port unnecessary.
	bound := slices.Clone(plan.listen)
	for _, wildcard := range []bool{true, false} {
		for i, u := range bound {
			if isWildcard(u.Host) != wildcard {
				continue
			}
			if bound[i].Port, err = s.bindEtcdURL(u, all); err != nil {
				return err
			}
		}
	}
	if err := s.bindMemberURLs(plan, all); err != nil {
		return err
	}
	ownHost, _, _ := net.SplitHostPort(s.advertise) // bind has checked it
	for _, u := range advertisedURLs(plan.advertise, bound, ownHost) {
		p.urls = append(p.urls, urlOf(u))
		if u.NeedsTLS() && p.certs != nil {
			if err := p.certs.Covers(u.Host); err != nil {
				s.log.Warn("etcd's clients will reject the certificate for an advertised URL", "url", urlOf(u), "err", plan.tls.CertFile+" "+err.Error())
			}
		}
	}
	plan.logIneffectiveFlags(&s.cfg.EtcdPort, s.log)
	s.log.Info("listening for etcd clients", "urls", p.urls)
	if flags := &s.cfg.EtcdPort; !flags.AllowAnonymous && (flags.TrustedCAFile == "" || plan.hasPlaintext()) {
		s.log.Info("while authentication is disabled, the client port rejects clients without a certificate; " +
			"add users and run `kiloraft auth enable` on the cluster port, or start the node with --allow-anonymous")
	}
	return nil
}

// bindEtcdURL opens the socket of a URL, unless another one serves it, and returns its TCP port. etcd's users often name both
// localhost and 127.0.0.1, or both wildcards.
func (s *server) bindEtcdURL(u address.Address, all *listener.Connections) (port int, err error) {
	wanted, err := net.ResolveTCPAddr("tcp", u.String())
	if err != nil {
		return 0, invalidFlag(listenURLsFlag, "has %s, whose host is not found; name an IP address of this machine: %v", urlOf(u), err)
	}
	for flag, l := range map[string]*listener.Port{"--listen": s.listener, "--http": s.httpListener} {
		if l != nil && collide(wanted, l.Addr().(*net.TCPAddr)) {
			return 0, invalidFlag(listenURLsFlag, "has %s, which is the address of %s; choose another port, like 2379", urlOf(u), flag)
		}
	}
	for _, socket := range s.etcdPort.sockets {
		switch {
		case !collide(wanted, socket.Addr().(*net.TCPAddr)):
		case socket.tls == u.NeedsTLS():
			return u.Port, nil
		default:
			return 0, invalidFlag(listenURLsFlag, "has http:// and https:// for %s; give each a port of its own", u)
		}
	}
	l, err := s.bindTo(listenURLsFlag, u.String(), all)
	if err != nil {
		return 0, err
	}
	l.Callers = s.cfg.EtcdPort.callers()
	s.etcdPort.sockets = append(s.etcdPort.sockets, etcdSocket{Port: l, tls: u.NeedsTLS()})
	return l.Addr().(*net.TCPAddr).Port, nil
}

func (c *EtcdPortConfig) callers() authn.Port {
	return authn.Port{Kind: authn.EtcdPort, CommonNameIsUser: c.ClientCertAuth, AllowAnonymous: c.AllowAnonymous}
}

// advertisedURLs returns the URLs that clients are told: those of the flag, or else those that are bound. Of the latter, loopback
// addresses are left out if there are others. A wildcard becomes ownHost.
func advertisedURLs(flag, bound []address.Address, ownHost string) (urls []address.Address) {
	chosen := flag
	if len(chosen) == 0 {
		chosen = slices.DeleteFunc(slices.Clone(bound), func(u address.Address) bool { return checkLoopbackAddress(listenURLsFlag, u.String()) == nil })
	}
	if len(chosen) == 0 {
		chosen = bound
	}
	for _, u := range chosen {
		if isWildcard(u.Host) {
			u.Host = ownHost
		}
		if !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}
	return urls
}
