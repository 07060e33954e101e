package cli

import "github.com/kiloraft/kiloraft/internal/input/address"

// NodeAddresses returns the addresses of nodes that a flag names, each once and as host:port.
func (cc *Context) NodeAddresses(flag string, texts []string) ([]string, error) {
	parsed, err := address.ParseList(texts...)
	if err != nil {
		return nil, Usagef("%s: %v", flag, err)
	}
	var addresses []string
	for _, p := range parsed {
		if err := cc.checkAddress(flag, p); err != nil {
			return nil, err
		}
		addresses = append(addresses, p.String())
	}
	return addresses, nil
}

// OwnAddress returns an address of this node as host:port. A port alone, like :7400, gets anyHost, and is refused
// if that is "".
func (cc *Context) OwnAddress(flag, text, anyHost string) (string, error) {
	p, err := address.Parse(text)
	if err != nil {
		return "", Usagef("%s: %v", flag, err)
	}
	if p.Host == "" {
		p.Host = anyHost
	}
	return p.String(), cc.checkAddress(flag, p)
}

// checkAddress refuses an address without a host, and one that asks for TLS if there are no certificates.
func (cc *Context) checkAddress(flag string, p address.Address) error {
	switch {
	case p.Host == "":
		return Usagef("%s: %q has no host: it must be host:port", flag, p)
	case p.NeedsTLS() && cc.Global.CertsDir == "":
		return Usagef("%s: https://%s needs TLS: pass --certs-dir, or omit https:// to use plaintext", flag, p)
	}
	return nil
}
