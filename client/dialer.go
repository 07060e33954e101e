package client

import (
	"log/slog"

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// setDialer sets Dialer if the caller did not: with certificates or, to loopback addresses, in
// plaintext.
func (o *Options) setDialer() error {
	switch {
	case o.Dialer != nil && o.CertsDir != "":
		return &shard.InvalidError{Field: "options", Reason: "must set either Dialer or CertsDir, not both"}
	case o.Dialer != nil:
		return nil
	}
	if err := o.cleanEndpoints(); err != nil {
		return err
	}
	if o.CertsDir != "" {
		log := o.Logger
		if log == nil {
			log = slog.Default()
		}
		source, err := certs.OpenClient(o.CertsDir, o.CertName, log)
		if err != nil {
			return err
		}
		o.Dialer = router.NewGRPCDialer(source.ClientCredentials())
		return nil
	}
	for _, e := range o.Endpoints {
		if err := certs.CheckLoopback(e); err != nil {
			return err
		}
	}
	o.Dialer = router.NewGRPCDialer(nil)
	return nil
}

// cleanEndpoints spells each endpoint as host:port, in a slice of its own.
func (o *Options) cleanEndpoints() error {
	parsed, err := address.ParseList(o.Endpoints...)
	if err != nil {
		return &shard.InvalidError{Field: "endpoint", Reason: err.Error()}
	}
	if len(parsed) == 0 {
		return errNoEndpoints()
	}
	o.Endpoints = nil
	for _, a := range parsed {
		if a.NeedsTLS() && o.CertsDir == "" {
			return &shard.InvalidError{Field: "endpoint", Reason: "https://" + a.String() + " needs TLS: set CertsDir, or leave https:// out for plaintext"}
		}
		o.Endpoints = append(o.Endpoints, a.String())
	}
	return nil
}

func errNoEndpoints() error {
	return &shard.InvalidError{Field: "endpoints", Reason: "are missing; name at least one host:port"}
}
