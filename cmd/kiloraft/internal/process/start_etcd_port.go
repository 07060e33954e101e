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
	f.StringArrayVar(&c.ListenURLs, "listen-client-urls", nil, "serve etcd's API, and nothing else, on `URLS`: https://0.0.0.0:2379,...")
	f.StringArrayVar(&c.AdvertiseURLs, "advertise-client-urls", nil, "`URLS` that etcd's clients get in the list of members (default: those of --listen-client-urls, "+
		"with the host of --advertise for 0.0.0.0)")
	f.Var(cc.PathFlag(&c.CertFile), "cert-file", "`FILE` with the certificate of the https:// URLs, of any authority")
	f.Var(cc.PathFlag(&c.KeyFile), "key-file", "`FILE` with its private key")
	f.Var(cc.PathFlag(&c.TrustedCAFile), "trusted-ca-file", "require a client certificate of an authority in `FILE`")
	f.BoolVar(&c.ClientCertAuth, "client-cert-auth", false, "take the common name of that certificate as the user")
	f.Var(cc.PathFlag(&c.ClientCRLFile), "client-crl-file", "refuse the client certificates that the revocation list in `FILE` has")
	f.Var(cli.WordFlag(&c.TLSMinVersion), "tls-min-version", "lowest `VERSION` of TLS: TLS1.2, the default, or TLS1.3")
	f.Var(cli.WordFlag(&c.TLSMaxVersion), "tls-max-version", "highest `VERSION` of TLS: TLS1.2, or TLS1.3, the default")
	f.StringArrayVar(&c.CipherSuites, "cipher-suites", nil, "offer only these `NAMES` for TLS 1.2 (default: all with ECDHE and GCM or CHACHA20)")
	f.BoolVar(&c.AllowPlaintext, "allow-plaintext", false, "permit http:// URLs")
	f.BoolVar(&c.AllowAnonymous, "allow-anonymous", false, "while authentication is off, let callers without a certificate do everything")
	cli.GroupFlags(start, "Port for etcd's clients", "listen-client-urls", "advertise-client-urls", "cert-file", "key-file", "trusted-ca-file", "client-cert-auth",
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
	{[]string{"data-dir", "wal-dir"}, "--store names a new folder, and `kiloraft import etcd` copies etcd's data"},
	{[]string{"name", "initial-cluster-state", "initial-cluster-token"}, "leave it out: a node gets its number and its cluster by itself"},
	{[]string{"initial-cluster"}, "--join names the other nodes, as host:port"},
	{[]string{"listen-peer-urls"}, "--listen names the address for other nodes, as host:port"},
	{[]string{"initial-advertise-peer-urls"}, "--advertise names the address for other nodes, as host:port"},
	{[]string{"peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-auto-tls"},
		"--certs-dir has the certificates between nodes, which `kiloraft cert` creates"},
	{[]string{"auto-tls"}, "give --cert-file and --key-file; node.crt and node.key of `kiloraft cert` will do"},
	{[]string{"listen-metrics-urls"}, "--http names the address for metrics and health checks, as host:port"},
	{[]string{"auth-token", "auth-token-ttl"}, "all nodes accept a token, and the setting auth.token_ttl says for how long it may be unused"},
	{[]string{"auto-compaction-mode", "auto-compaction-retention"}, "the setting kv.retention says how long history is kept"},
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
