package standbys

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/standby"
)

// source is the flags that name the cluster which a standby follows.
type source struct {
	cc               *cli.Context
	etcd             etcdimport.Etcd
	files            cli.TLSFiles
	certsDir, client string
}

func addSourceFlags(cc *cli.Context, cmd *cobra.Command) *source {
	s, f := &source{cc: cc}, cmd.Flags()
	f.StringSliceVar(&s.etcd.Endpoints, "from", nil, "`ADDRESSES` or URLs of the source etcd or Kiloraft cluster")
	f.Var(cc.PathFlag(&s.files.CA), "from-cacert", "verify the source's certificates using this CA `FILE`")
	f.Var(cc.PathFlag(&s.files.Cert), "from-cert", "client certificate `FILE` for connecting to the source")
	f.Var(cc.PathFlag(&s.files.Key), "from-key", "private key `FILE` for --from-cert")
	f.Var(cc.PathFlag(&s.certsDir), "from-certs-dir",
		"`DIR` containing the certificates for connecting to a Kiloraft source")
	f.Var(cli.WordFlag(&s.client), "from-client",
		"`NAME` of the client certificate to use if --from-certs-dir contains more than one")
	f.Var(cli.SecretFlag(&s.etcd.User), "from-user",
		"source user as `NAME` or NAME:PASSWORD; must have the root role; the password can also be set in "+
			"KILORAFT_FROM_PASSWORD")
	names := []string{"from", "from-cacert", "from-cert", "from-key", "from-certs-dir", "from-client", "from-user"}
	cli.GroupFlags(cmd, "Source", names...)
	cli.GiveVariables(cmd, names...)
	return s
}

func (s *source) check() error {
	s.etcd.Endpoints = slices.DeleteFunc(s.etcd.Endpoints, func(text string) bool { return input.Clean(text) == "" })
	switch {
	case len(s.etcd.Endpoints) == 0:
		return cli.Usagef("--from is missing: set --from to the source and --endpoints to the standby")
	case s.certsDir != "" && s.files != (cli.TLSFiles{}):
		return cli.Usagef("pass either --from-certs-dir or individual certificate files, not both")
	case s.certsDir == "" && s.client != "":
		return cli.Usagef("--from-client requires --from-certs-dir")
	}
	return s.cc.CompleteEtcd(&s.etcd, s.files, "from", "KILORAFT_FROM_PASSWORD")
}

func (s *source) connect(ctx context.Context) (opened standby.Source, err error) {
	if s.certsDir == "" {
		opened, err = standby.OpenEtcd(ctx, s.etcd)
	}
	if s.certsDir != "" || errors.Is(err, etcdimport.ErrSourceIsKiloraft) {
		opened, err = s.openKiloraft(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("--from: %w", err)
	}
	return opened, nil
}

func (s *source) openKiloraft(ctx context.Context) (*standby.Cluster, error) {
	endpoints, err := s.cc.NodeAddresses("--from", s.etcd.Endpoints)
	if err != nil {
		return nil, err
	}
	t := connection.Target{Endpoints: endpoints, Creds: certs.Plaintext(), CertsDir: s.certsDir, Timeout: s.etcd.Timeout}
	switch {
	case s.certsDir != "":
		files, err := certs.OpenClient(s.certsDir, s.client, s.cc.Logger("warn"))
		if err != nil {
			return nil, err
		}
		t.Creds = files.ClientCredentials()
	case s.etcd.TLS != nil:
		t.Creds = credentials.NewTLS(s.etcd.TLS)
	}
	if s.etcd.User != "" {
		t.User = login.New(s.etcd.User, s.etcd.Password)
	}
	return openCluster(ctx, s.cc, t)
}

func openCluster(ctx context.Context, cc *cli.Context, t connection.Target) (*standby.Cluster, error) {
	dialed := new(standby.Connections)
	t.ForBackup, t.DialOptions = true, append(t.DialOptions, dialed.DialOption())
	keys, err := cc.OpenClient(ctx, t)
	if err != nil {
		return nil, err
	}
	conn, err := connection.Dial(t)
	if err != nil {
		keys.Close()
		return nil, err
	}
	conn.Follow(keys)
	return standby.NewCluster("the cluster at "+strings.Join(t.Endpoints, ","), conn.Repeating(), keys, dialed, func() {
		conn.Close()
		keys.Close()
	}), nil
}

// withStandby calls do with the standby that the global flags name. from is nil if do needs no source.
func withStandby(ctx context.Context, cc *cli.Context, from *source, do func(standby.Config) error) error {
	cfg := standby.Config{Log: cc.Logger("warn"), Say: func(text string) { cc.PrintMessage("%s", text) }}
	cfg.Progress = func() (func(keys, total int64), func()) {
		const phase = "reading the source"
		m := cc.StartMeter(phase)
		return func(keys, total int64) {
			m.Show(output.ProgressUpdate{Text: phase, Done: uint64(keys), Total: uint64(total), Unit: "keys"})
		}, m.Stop
	}
	if from != nil {
		if err := from.check(); err != nil {
			return err
		}
		cfg.Connect = from.connect
	}
	t, err := cc.Target()
	if err != nil {
		return err
	}
	if cfg.Standby, err = openCluster(ctx, cc, t); err != nil {
		return err
	}
	defer cfg.Standby.Close()
	return do(cfg)
}
