package process

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/server"
)

// addEtcdPortFlags adds the flags of the port for etcd's clients. They have etcd's names, except for the two that open it. Package
// server splits their lists and checks them.
func addEtcdPortFlags(cc *cli.Context, start *cobra.Command, c *server.EtcdPortConfig) {
	f := start.Flags()
	f.StringArrayVar(&c.ListenURLs, "listen-client-urls", nil,
		"comma-separated `URLS` on which to serve the etcd API, the console, metrics and health checks, such as "+
			"https://0.0.0.0:2379")
	f.StringArrayVar(&c.AdvertiseURLs, "advertise-client-urls", nil,
		"`URLS` to advertise to etcd clients in the member list (default: --listen-client-urls, with 0.0.0.0 "+
			"replaced by the --advertise host)")
	f.Var(cc.PathFlag(&c.CertFile), "cert-file",
		"server certificate `FILE` for https:// client URLs; can be signed by any CA")
	f.Var(cc.PathFlag(&c.KeyFile), "key-file", "private key `FILE` for --cert-file")
	f.Var(cc.PathFlag(&c.TrustedCAFile), "trusted-ca-file", "require client certificates signed by a CA in `FILE`")
	f.BoolVar(&c.ClientCertAuth, "client-cert-auth", false,
		"use the client certificate's common name (CN) as the user name")
	f.Var(cc.PathFlag(&c.ClientCRLFile), "client-crl-file",
		"reject client certificates listed in this certificate revocation list `FILE`")
	f.Var(cli.WordFlag(&c.TLSMinVersion), "tls-min-version", "minimum TLS `VERSION`: TLS1.2 (default) or TLS1.3")
	f.Var(cli.WordFlag(&c.TLSMaxVersion), "tls-max-version", "maximum TLS `VERSION`: TLS1.2 or TLS1.3 (default)")
	f.StringArrayVar(&c.CipherSuites, "cipher-suites", nil,
		"`NAMES` of the allowed TLS 1.2 cipher suites (default: all ECDHE suites that use GCM or CHACHA20)")
	f.BoolVar(&c.AllowPlaintext, "allow-plaintext", false, "allow http:// client URLs")
	f.BoolVar(&c.AllowAnonymous, "allow-anonymous", false,
		"grant full access to clients without a certificate while authentication is disabled")
	cli.GroupFlags(start, "Client port for the etcd API", "listen-client-urls", "advertise-client-urls", "cert-file", "key-file", "trusted-ca-file", "client-cert-auth",
		"client-crl-file", "tls-min-version", "tls-max-version", "cipher-suites", "allow-plaintext", "allow-anonymous")
	start.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cmd.Parent().FlagErrorFunc()(cmd, explainEtcdFlag(err))
	})
}

// otherEtcdFlags has usual flags of etcd that `start` lacks, with what takes their place.
var otherEtcdFlags = []struct {
	names   []string
	instead string
}{
	{[]string{"data-dir", "wal-dir"}, "set --store to a new directory, and copy etcd's data with `kiloraft import etcd`"},
	{[]string{"name", "initial-cluster-state", "initial-cluster-token"}, "omit it: node and cluster IDs are assigned automatically"},
	{[]string{"initial-cluster"}, "list the other nodes in --join, as host:port"},
	{[]string{"listen-peer-urls"}, "set the peer address with --listen, as host:port"},
	{[]string{"initial-advertise-peer-urls"}, "set the advertised address with --advertise, as host:port"},
	{[]string{"peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-auto-tls"},
		"create peer certificates with `kiloraft cert`, and pass --certs-dir"},
	{[]string{"auto-tls"}, "pass --cert-file and --key-file, such as node.crt and node.key from `kiloraft cert`"},
	{[]string{"listen-metrics-urls"}, "serve metrics and health checks with --http, as host:port"},
	{[]string{"auth-token", "auth-token-ttl"}, "tokens are valid on all nodes; set their idle timeout with the auth.token_ttl setting"},
	{[]string{"auto-compaction-mode", "auto-compaction-retention"}, "set how long history is kept with the kv.retention setting"},
}

// explainEtcdFlag adds to the error about an unknown flag of etcd what takes its place.
func explainEtcdFlag(err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		for _, flags := range otherEtcdFlags {
			if slices.Contains(flags.names, unknown.GetSpecifiedName()) {
				return fmt.Errorf("%w, which is etcd's; %s", err, flags.instead)
			}
		}
	}
	return err
}
