package certs

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"
)

// Role decides what the owner of a certificate may do; see the package comment.
type Role string

const (
	// NoRole: the owner may do nothing.
	NoRole Role = ""
	Node   Role = "node"
	Client Role = "client"
	Admin  Role = "admin"
)

const rolePrefix = "urn:kiloraft:role:"

// uri returns the URI that stands for the role in certificates.
func (r Role) uri() *url.URL {
	return &url.URL{Scheme: "urn", Opaque: strings.TrimPrefix(rolePrefix, "urn:") + string(r)}
}

// RoleHint says how a certificate of another tool gets one of the roles. It continues an error that names them.
func RoleHint(roles ...Role) string {
	var uris []string
	for _, r := range roles {
		uris = append(uris, r.uri().String())
	}
	return "with the URI " + strings.Join(uris, " or ") + " as the only role among its subject alternative names"
}

// Identity is the owner of a certificate. Permissions depend only on Role.
type Identity struct {
	Role Role
	Name string // the common name; "" if there is none
}

// IdentityOf returns the owner of a certificate. The role is NoRole unless the certificate has
// exactly one role, and a known one.
func IdentityOf(c *x509.Certificate) Identity {
	id := Identity{Name: c.Subject.CommonName}
	roles := 0
	for _, u := range c.URIs {
		role, ours := strings.CutPrefix(u.String(), rolePrefix)
		if !ours {
			continue
		}
		roles++
		switch Role(role) {
		case Node, Client, Admin:
			id.Role = Role(role)
		}
	}
	if roles != 1 {
		id.Role = NoRole
	}
	return id
}

func (id Identity) String() string {
	name := id.Name
	if len(name) > NameBytesMax {
		name = name[:NameBytesMax] + "…"
	}
	if id.Role == NoRole {
		return fmt.Sprintf("%+q (no role)", name)
	}
	return fmt.Sprintf("%+q (role %s)", name, id.Role)
}
