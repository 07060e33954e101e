package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Address is a host and a TCP port.
type Address struct {
	Scheme string // "http", "https", or "" if it was not a URL
	Host   string // a name in lower case or an IP address; "" in ":7400"
	Port   int
}

// String returns host:port.
func (a Address) String() string { return net.JoinHostPort(a.Host, strconv.Itoa(a.Port)) }

// NeedsTLS reports whether the address asks for TLS.
func (a Address) NeedsTLS() bool { return a.Scheme == "https" }

var hostName = regexp.MustCompile(`^[\pL\pN._-]*$`)

// Parse reads host:port, or a URL with nothing but the scheme http or https, a host and a port. Its error
// quotes the text, unless that may contain a password.
func Parse(text string) (Address, error) {
	text = input.Clean(text)
	if strings.Contains(text, "@") {
		return Address{}, errors.New("an address has a user name; give host:port alone, because a certificate names the caller")
	}
	var a Address
	rest := text
	if scheme, after, isURL := strings.Cut(text, "://"); isURL {
		a.Scheme, rest = strings.ToLower(scheme), after
		if a.Scheme != "http" && a.Scheme != "https" {
			return Address{}, fmt.Errorf("%.100q is not host:port, nor a URL with http:// or https://", text)
		}
	}
	rest, path, _ := strings.Cut(rest, "/")
	host, port, err := net.SplitHostPort(rest)
	if err != nil && strings.Count(rest, ":") > 1 && !strings.HasPrefix(rest, "[") {
		return Address{}, fmt.Errorf("%.100q is not host:port; an IPv6 address stands in brackets, like [::1]:7400", text)
	}
	if err != nil || port == "" {
		return Address{}, fmt.Errorf("%.100q is not host:port", text)
	}
	if a.Port, err = net.LookupPort("tcp", port); err != nil {
		return Address{}, fmt.Errorf("%.100q is not host:port; a port is a number up to 65535", text)
	}
	a.Host = strings.ToLower(host)
	if ip, err := netip.ParseAddr(host); err == nil && hostName.MatchString(ip.Zone()) {
		a.Host = ip.String() // the case of a zone matters
	} else if !hostName.MatchString(a.Host) {
		return Address{}, fmt.Errorf("%.100q is not host:port; the host is neither a name nor an IP address", text)
	}
	if strings.Trim(path, "/") != "" {
		return Address{}, fmt.Errorf("%.100q has a path; give %s alone", text, a)
	}
	return a, nil
}

// ParseList returns the addresses in lists, each once and in their order; see input.Split.
func ParseList(lists ...string) ([]Address, error) {
	var addresses []Address
	for _, list := range lists {
		for _, text := range input.Split(list) {
			a, err := Parse(text)
			if err != nil {
				return nil, err
			}
			i := slices.IndexFunc(addresses, func(b Address) bool { return a.Host == b.Host && a.Port == b.Port })
			if i < 0 {
				addresses = append(addresses, a)
			} else if a.NeedsTLS() {
				addresses[i] = a
			}
		}
	}
	return addresses, nil
}
