package main

import (
	"net"

	"github.com/kiloraft/kiloraft/internal/input/address"
)

// nodeAddresses returns the addresses of nodes that a flag names, each once and as host:port.
func (a *app) nodeAddresses(flag string, texts []string) ([]string, error) {
	parsed, err := address.ParseList(texts...)
	if err != nil {
		return nil, usagef("%s: %v", flag, err)
	}
	var addresses []string
	for _, p := range parsed {
		if err := a.checkAddress(flag, p); err != nil {
			return nil, err
		}
		addresses = append(addresses, p.String())
	}
	return addresses, nil
}

// ownAddress returns an address of this node as host:port. A port alone, like :7400, gets anyHost, and is refused
// if that is "".
func (a *app) ownAddress(flag, text, anyHost string) (string, error) {
	p, err := address.Parse(text)
	if err != nil {
		return "", usagef("%s: %v", flag, err)
	}
	if p.Host == "" {
		p.Host = anyHost
	}
	return p.String(), a.checkAddress(flag, p)
}

// checkAddress refuses an address without a host, and one that asks for TLS if there are no certificates.
func (a *app) checkAddress(flag string, p address.Address) error {
	switch {
	case p.Host == "":
		return usagef("%s: %q has no host: it must be host:port", flag, p)
	case p.NeedsTLS() && a.global.certsDir == "":
		return usagef("%s: https://%s needs TLS: give --certs-dir, or leave https:// out for plaintext", flag, p)
	}
	return nil
}

// isLoopback reports whether an address can only lead to this machine.
func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
