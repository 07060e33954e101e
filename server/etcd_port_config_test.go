package server

import (
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/input/address"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestWrongFlagsOfTheEtcdPortAreRefused(t *testing.T) {
	list := func(urls ...string) []string { return urls }
	plain, secure := list("http://127.0.0.1:0"), list("https://127.0.0.1:0")
	withTLS := func(c EtcdPortConfig) EtcdPortConfig {
		c.ListenURLs, c.CertFile, c.KeyFile = secure, "c", "k"
		return c
	}
	for want, flags := range map[string]EtcdPortConfig{
		"--cert-file is for the port of etcd's clients": {CertFile: "c"},
		"--allow-anonymous is for the port":             {AllowAnonymous: true},
		"--advertise-client-urls is for the port":       {AdvertiseURLs: list("https://127.0.0.1:1")},
		"or add --allow-plaintext":                      {ListenURLs: plain},
		"--advertise-client-urls has http://":           withTLS(EtcdPortConfig{AdvertiseURLs: list("http://127.0.0.1:1")}),
		"no client reaches port 0":                      withTLS(EtcdPortConfig{AdvertiseURLs: secure}),
		"without a scheme; write https://127.0.0.1:1":   {ListenURLs: list("127.0.0.1:1")},
		"is not host:port":                              {ListenURLs: list("https://127.0.0.1")},
		"has a path":                                    {ListenURLs: list("https://127.0.0.1:1/v3")},
		"nor a URL with http://":                        {ListenURLs: list("unix:///run/etcd.sock")},
		"has 17 URLs":                                   {ListenURLs: slices.Repeat(secure, 17)},
		"https://0.0.0.0:1, and --insecure allows only": {ListenURLs: list("https://0.0.0.0:1")},
		"https://n1:1, and --insecure allows only":      withTLS(EtcdPortConfig{AdvertiseURLs: list("https://n1:1")}),
		"--cert-file is missing":                        {ListenURLs: secure},
		"--key-file is missing":                         {ListenURLs: secure, CertFile: "c"},
		"--trusted-ca-file has no effect":               {ListenURLs: plain, AllowPlaintext: true, TrustedCAFile: "ca"},
		"--client-cert-auth needs --trusted-ca-file":    withTLS(EtcdPortConfig{ClientCertAuth: true}),
		"--client-crl-file needs --trusted-ca-file":     withTLS(EtcdPortConfig{ClientCRLFile: "crl"}),
		"must be TLS1.2 or TLS1.3":                      withTLS(EtcdPortConfig{TLSMinVersion: "TLS1.1"}),
		"is above --tls-max-version":                    withTLS(EtcdPortConfig{TLSMinVersion: "TLS1.3", TLSMaxVersion: "TLS1.2"}),
		"which is not a cipher suite":                   withTLS(EtcdPortConfig{CipherSuites: list("RC4")}),
		"has no suite of TLS 1.2":                       withTLS(EtcdPortConfig{CipherSuites: list("TLS_RSA_WITH_AES_128_CBC_SHA")}),
		"--cipher-suites applies to TLS 1.2":            withTLS(EtcdPortConfig{TLSMinVersion: "TLS1.3", CipherSuites: list("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")}),
	} {
		_, err := (&Config{Insecure: true, EtcdPort: flags}).planEtcdPort()
		if shard.RefusedInput(err) != shard.InputArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestAdvertisedEtcdURLs(t *testing.T) {
	for _, c := range []struct{ listen, advertise, want string }{
		{"HTTP://LocalHost:2379/", "", "http://localhost:2379"},
		{"http://127.0.0.1:2379, http://[::1]:2379,\r\n", "", "http://127.0.0.1:2379 http://[::1]:2379"},
		{"http://127.0.0.1:2379,https://10.0.0.1:2379", "", "https://10.0.0.1:2379"},
		{"https://0.0.0.0:2379,https://[::]:2379,http://:2381", "", "https://n1:2379 http://n1:2381"},
		{"http://0.0.0.0:2379", "http://0.0.0.0:2379", "http://n1:2379"},
		{"http://0.0.0.0:2379", `"https://proxy:443;http://127.0.0.1:2379"`, "https://proxy:443 http://127.0.0.1:2379"},
		{"http://[fe80::1%25eth0]:2379", "", "http://[fe80::1%25eth0]:2379"},
	} {
		config := &Config{EtcdPort: EtcdPortConfig{AllowPlaintext: true}}
		parse := func(text string) []address.Address {
			return succeed(config.parseEtcdURLs(listenURLsFlag, []string{text}))
		}
		var got []string
		for _, u := range advertisedURLs(parse(c.advertise), parse(c.listen), "n1") {
			got = append(got, urlOf(u))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q, %q: %q, want %q", c.listen, c.advertise, got, c.want)
		}
	}
}

func TestSocketsOfTheEtcdPort(t *testing.T) {
	own := certstest.NewAuthority(t, "ca").Issue("etcd", certstest.Options{Server: true})
	cluster, free := porttest.Reserve(t), porttest.Reserve(t)
	for urls, want := range map[string]string{
		"https://" + free + ",https://[::ffff:" + strings.Replace(free, ":", "]:", 1): "", // two names of one address
		"https://" + free + ",http://" + free:                                         "give each a port of its own",
		"https://" + cluster:                                                          "is the address of --listen",
		"https://" + porttest.Listen(t).Addr().String():                               "is taken by another process",
	} {
		s := &server{log: slog.New(slog.DiscardHandler), cfg: Config{Listen: cluster, CertsDir: nodeCertsDir(t),
			EtcdPort: EtcdPortConfig{ListenURLs: []string{urls}, AllowPlaintext: true, CertFile: own.CertFile, KeyFile: own.KeyFile}}}
		switch err := s.bind(); {
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)), want == "" && err != nil:
			t.Errorf("%s: %v, want %q", urls, err, want)
		case err == nil && (len(s.etcdPort.sockets) != 1 || s.etcdPort.sockets[0].All == s.connections):
			t.Errorf("%s: want one socket, whose connections do not count with those of the cluster port: %+v", urls, s.etcdPort.sockets)
		}
		s.close()
	}
	if !collide(&net.TCPAddr{IP: net.IPv6unspecified, Port: 1}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 1}) {
		t.Error("a wildcard does not cover an address")
	}
}

// nodeCertsDir returns a folder with the certificates of a node.
func nodeCertsDir(t *testing.T) string {
	r := certs.Request{Dir: filepath.Join(t.TempDir(), "certs")}
	succeed(certs.CreateCA(r))
	succeed(certs.CreateNode(r, []string{"127.0.0.1"}))
	return r.Dir
}
