package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/network/certs"
)

// Target returns the target that the global flags name.
func (cc *Context) Target() (connection.Target, error) {
	return cc.TargetAt("--endpoints", cc.Global.Endpoints)
}

// TargetAt returns the target with the endpoints that a flag names.
func (cc *Context) TargetAt(flag string, endpoints []string) (connection.Target, error) {
	cc.usedPlaintext = cc.Global.CertsDir == "" && flag == "--endpoints"
	cc.endpointsFlag = flag
	endpoints, err := cc.NodeAddresses(flag, endpoints)
	if err != nil {
		return connection.Target{}, err
	}
	if len(endpoints) == 0 {
		return connection.Target{}, Usagef("%s: no address was specified", flag)
	}
	for _, e := range endpoints {
		if cc.Global.CertsDir == "" && !connection.IsLoopback(e) {
			return connection.Target{}, Usagef("%s: %s is not a loopback address and needs TLS: pass --certs-dir",
				flag, e)
		}
	}
	creds, err := cc.Credentials()
	if err != nil {
		return connection.Target{}, err
	}
	user, err := cc.Login()
	return connection.Target{Endpoints: endpoints, Creds: creds, User: user, CertsDir: cc.Global.CertsDir,
		Expected: cc.expected, Timeout: cc.Global.Timeout,
		DialOptions: []grpc.DialOption{connection.NoteResponses(&cc.responded)}}, err
}

// Credentials returns the client certificate that the global flags name, or plaintext
// credentials without --certs-dir.
func (cc *Context) Credentials() (credentials.TransportCredentials, error) {
	if cc.Global.CertsDir == "" {
		if cc.Global.client != "" {
			return nil, Usagef("--client requires --certs-dir")
		}
		return certs.Plaintext(), nil
	}
	source, err := cc.openCertificate()
	if err != nil {
		return nil, err
	}
	return source.ClientCredentials(), nil
}

func (cc *Context) openCertificate() (*certs.Source, error) {
	source, err := certs.OpenClient(cc.Global.CertsDir, cc.Global.client, cc.Logger("warn"))
	if _, ok := errors.AsType[*certs.SeveralClientsError](err); ok {
		return nil, Usagef("--client is missing: %v", err)
	}
	if err != nil {
		return nil, fmt.Errorf("--certs-dir: %w", err)
	}
	return source, nil
}

// Caller returns the user on whose rights the command depends while authentication is on: that of --user, or else the
// common name of its certificate. It is "" for an admin or a node. It is known after Target.
func (cc *Context) Caller() (string, error) {
	if cc.UserName() != "" || cc.Global.CertsDir == "" {
		return cc.UserName(), nil
	}
	source, err := cc.openCertificate()
	if err != nil {
		return "", err
	}
	if id := source.Identity(); id.Role != certs.Admin && id.Role != certs.Node {
		return id.Name, nil
	}
	return "", nil
}

// WithTimeout bounds ctx by --timeout.
func (cc *Context) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cc.Global.Timeout)
}

// RunOnCluster returns the RunE of a command that asks or changes the cluster. run has
// --timeout to finish.
func (cc *Context) RunOnCluster(run func(ctx context.Context, c *connection.Conn, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return cc.WithCluster(cmd.Context(), func(ctx context.Context, c *connection.Conn) error { return run(ctx, c, args) })
	}
}

// WaitOnCluster is RunOnCluster for a command that waits until the cluster has changed. run may
// take as long as that takes, unless --timeout is on the command line. Each call has --timeout.
func (cc *Context) WaitOnCluster(run func(ctx context.Context, c *connection.Conn, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return cc.withConn(cmd.Context(), cc.Global.waitLimit, func(ctx context.Context, c *connection.Conn) error {
			c.Follow(nil)
			return run(ctx, c, args)
		})
	}
}

// HasWaitLimit reports whether --timeout is on the command line, and so bounds work that is under way, too.
func (cc *Context) HasWaitLimit() bool { return cc.Global.waitLimit > 0 }

// WithCluster calls do with a connection to the cluster. do has --timeout to finish.
func (cc *Context) WithCluster(ctx context.Context, do func(context.Context, *connection.Conn) error) error {
	return cc.withConn(ctx, cc.Global.Timeout, do)
}

// withConn calls do with a connection to the cluster. do has limit to finish, unless that is 0.
func (cc *Context) withConn(ctx context.Context, limit time.Duration, do func(context.Context, *connection.Conn) error) error {
	c, err := cc.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	if limit > 0 {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		ctx = limited
	}
	return do(ctx, c)
}

// Dial returns a connection to the nodes that the global flags name. The caller closes it.
func (cc *Context) Dial() (*connection.Conn, error) {
	t, err := cc.Target()
	if err != nil {
		return nil, err
	}
	return connection.Dial(t)
}

// WaitWithProgress is WaitForStatus, and shows how many shards are ready.
func (cc *Context) WaitWithProgress(ctx context.Context, c *connection.Conn, ready func(*kiloraftpb.StatusResponse) bool) (*kiloraftpb.StatusResponse, error) {
	progress := cc.NewProgress()
	progress.Delay()
	defer progress.Clear()
	return c.WaitForStatus(ctx, ready, func(s *kiloraftpb.StatusResponse, err error) {
		if err != nil {
			progress.Show(output.ProgressUpdate{Text: cc.ErrorText(err)})
			return
		}
		total := max(s.GetShards(), s.GetInitialShards()+1) // with the meta shard
		progress.Show(output.ProgressUpdate{Text: connection.ReplicationText(s), Done: s.GetShards() - min(s.GetUnderReplicated(), s.GetShards()), Total: total, Unit: "shards"})
	})
}
