package client

import (
	"cmp"
	"log/slog"
	"net/netip"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/dialer"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// setDialer sets Dialer if the caller did not: with certificates or, to loopback addresses, in
// plaintext.
func (o *Options) setDialer() error {
	switch {
	case o.Dialer != nil && o.CertsDir != "":
		return &shard.InvalidError{Field: "options", Reason: "must set either Dialer or CertsDir, not both"}
	case o.TLS != nil && (o.Dialer != nil || o.CertsDir != "" || o.CertName != ""):
		return &shard.InvalidError{Field: "options", Reason: "must not set Dialer, CertsDir or CertName beside TLS"}
	case o.Dialer != nil && o.User != "":
		return &shard.InvalidError{Field: "options", Reason: "must set either Dialer or User, not both"}
	case (o.User == "") != (o.Password == ""):
		return &shard.InvalidError{Field: "options", Reason: "must set both User and Password, or neither"}
	case !utf8.ValidString(o.User) || !utf8.ValidString(o.Password):
		return &shard.InvalidError{Field: "options", Reason: "have a User or Password that is not UTF-8"}
	case o.Dialer != nil:
		return nil
	}
	var user *login.Login
	if o.User != "" {
		user = login.New(o.User, o.Password)
	}
	if err := o.cleanEndpoints(); err != nil {
		return err
	}
	if o.TLS != nil {
		o.Dialer = o.newDialer(certs.ConfigCredentials(o.TLS), user)
		return nil
	}
	if o.CertsDir != "" {
		source, err := certs.OpenClient(o.CertsDir, o.CertName, o.log())
		if err != nil {
			return err
		}
		o.Dialer = o.newDialer(source.ClientCredentials(), user)
		return nil
	}
	for _, e := range o.Endpoints {
		if err := certs.CheckLoopback(e); err != nil {
			return err
		}
	}
	o.Dialer = o.newDialer(nil, user)
	return nil
}

// newDialer returns a dialer whose warnings about DNS go to Options.Logger.
func (o *Options) newDialer(creds credentials.TransportCredentials, user *login.Login) *router.GRPCDialer {
	connect := grpc.WithContextDialer(dialer.From(netip.Addr{}, o.Logger).Context)
	return router.NewGRPCDialer(creds, append(user.DialOptions(), connect)...)
}

func (o *Options) log() *slog.Logger { return cmp.Or(o.Logger, slog.Default()) }

// cleanEndpoints spells each endpoint as host:port, in a slice of its own. It skips malformed ones, unless there are no others.
func (o *Options) cleanEndpoints() error {
	var valid []string
	var malformed []error
	for _, list := range o.Endpoints {
		for _, text := range input.Split(list) {
			if _, err := address.Parse(text); err != nil {
				malformed = append(malformed, err)
			} else {
				valid = append(valid, text)
			}
		}
	}
	parsed, err := address.ParseList(valid...)
	if len(valid) == 0 && len(malformed) > 0 {
		err = malformed[0]
	}
	if err != nil {
		return &shard.InvalidError{Field: "endpoint", Reason: err.Error()}
	}
	if len(parsed) == 0 {
		return errNoEndpoints()
	}
	for _, err := range malformed {
		o.log().Warn("skipping a malformed endpoint", "err", err)
	}
	o.Endpoints = nil
	for _, a := range parsed {
		if a.NeedsTLS() && o.CertsDir == "" && o.TLS == nil {
			return &shard.InvalidError{Field: "endpoint", Reason: "https://" + a.String() + " needs TLS: set CertsDir or TLS, or leave https:// out for plaintext"}
		}
		o.Endpoints = append(o.Endpoints, a.String())
	}
	return nil
}

func errNoEndpoints() error {
	return &shard.InvalidError{Field: "endpoints", Reason: "are missing; name at least one host:port"}
}
