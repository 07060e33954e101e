package server

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// nativeAdmin changes the policy of a node. Each user has a role of its own name, and its name as its password.
type nativeAdmin struct {
	t    *testing.T
	auth etcdpb.AuthClient
}

func newNativeAdmin(t *testing.T, conn *grpc.ClientConn) nativeAdmin {
	return nativeAdmin{t, etcdpb.NewAuthClient(conn)}
}

// loginConn returns a connection to an insecure node as a user whose password is its name.
func loginConn(t *testing.T, address, user string) *grpc.ClientConn {
	return dial(t, address, insecure.NewCredentials(), append(api.DialOptions(), login.New(user, user).DialOptions()...)...)
}

func (a nativeAdmin) addUser(name string) {
	hash := base64.StdEncoding.EncodeToString(succeed(bcrypt.GenerateFromPassword([]byte(name), bcrypt.MinCost)))
	succeed(a.auth.UserAdd(a.t.Context(), &etcdpb.AuthUserAddRequest{Name: name, HashedPassword: hash}))
	succeed(a.auth.RoleAdd(a.t.Context(), &etcdpb.AuthRoleAddRequest{Name: name}))
	succeed(a.auth.UserGrantRole(a.t.Context(), &etcdpb.AuthUserGrantRoleRequest{User: name, Role: name}))
}

func (a nativeAdmin) enable() {
	a.addUser("root")
	succeed(a.auth.AuthEnable(a.t.Context(), &etcdpb.AuthEnableRequest{}))
}

func (a nativeAdmin) grant(user string, access authpb.Permission_Type, key, rangeEnd string) {
	succeed(a.auth.RoleGrantPermission(a.t.Context(), &etcdpb.AuthRoleGrantPermissionRequest{Name: user, Perm: &authpb.Permission{PermType: access, Key: []byte(key), RangeEnd: []byte(rangeEnd)}}))
}

func (a nativeAdmin) revoke(user, key, rangeEnd string) {
	succeed(a.auth.RoleRevokePermission(a.t.Context(), &etcdpb.AuthRoleRevokePermissionRequest{Role: user, Key: []byte(key), RangeEnd: []byte(rangeEnd)}))
}

func (a nativeAdmin) setPassword(user, password string) {
	succeed(a.auth.UserChangePassword(a.t.Context(), &etcdpb.AuthUserChangePasswordRequest{Name: user, Password: password}))
}

func openNative(t *testing.T, o client.Options) (*client.Client, error) {
	o.Logger, o.DialTimeout, o.Timeout = slog.New(slog.DiscardHandler), time.Minute, time.Minute
	c, err := client.Open(t.Context(), o)
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// expectDenied checks that an error is a refusal with some words, and no timeout.
func expectDenied(t *testing.T, what string, err error, words string) {
	t.Helper()
	if !errors.Is(err, client.ErrDenied) || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), words) {
		t.Errorf("%s: %v, want a refusal with %q", what, err, words)
	}
}

// The range of the user app lies in three of four shards, and ends within the outer ones.
const appStart, appEnd = "0", "\x90"

// The steps share a node and follow each other. The advertised address leads nowhere, so every stream is relayed.
func TestNativeUsers(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	auditLog := filepath.Join(t.TempDir(), "audit.log")
	address := addressOf(startServerWith(t, 4, func(c *Config) { c.AuditLog, c.Advertise = auditLog, porttest.Reserve(t) }))
	open := func(user, password string) (*client.Client, error) {
		return openNative(t, client.Options{Endpoints: []string{address}, User: user, Password: password})
	}
	ctx, admin := t.Context(), newNativeAdmin(t, loginConn(t, address, "root"))
	root, app, nobody := succeed(open("root", "root")), succeed(open("app", "app")), succeed(open("", ""))
	for _, c := range []*client.Client{root, app, nobody} {
		succeed(c.Put(ctx, []byte("/secret"), []byte("top-secret")))
	}
	earlyWatch := succeed(app.Watch(ctx, client.WatchOptions{}))
	admin.addUser("app")
	admin.grant("app", authpb.Permission_READWRITE, appStart, appEnd)
	admin.enable()

	t.Run("clients from before authentication was on", func(t *testing.T) {
		succeed(root.Put(ctx, []byte("/secret"), []byte("top-secret")))
		succeed(app.Put(ctx, []byte("a"), nil))
		expectDenied(t, "a watch of all keys", errorOf(earlyWatch.Next()), `user "app" has no permission to read`)
		for _, c := range []*client.Client{nobody, succeed(open("", ""))} {
			expectDenied(t, "no user", errorOf(c.Get(ctx, []byte("a"))), "the client has no user")
			expectDenied(t, "no user's lease", errorOf(c.Grant(ctx, time.Minute)), "the client has no user")
		}
		if app.Router().Stats().ConnectionsRelayed == 0 {
			t.Error("no stream was relayed")
		}
	})
	t.Run("wrong password", func(t *testing.T) {
		_, err := open("app", "guess")
		if expectDenied(t, "open", err, `user "app" cannot log in`); !errors.Is(err, client.ErrLoginFailed) {
			t.Error(err)
		}
	})
	t.Run("within the range", func(t *testing.T) { useOwnRange(t, app) })
	t.Run("beyond the range", func(t *testing.T) {
		start, end := []byte(appStart), []byte(appEnd)
		for what, err := range map[string]error{
			"get":          errorOf(app.Get(ctx, []byte("/\xff"))),
			"put":          errorOf(app.Put(ctx, end, nil)),
			"count":        errorOf(app.Count(ctx, start, []byte(appEnd+"\x00"), 0)),
			"delete range": errorOf(app.DeleteRange(ctx, []byte("/\xff"), end)),
			"delete all":   errorOf(app.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.DeleteAllOp(start, nil)}})),
			"batch":        errorOf(app.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(start, nil)}, Else: []client.BatchOp{client.GetOp(end)}})),
			"watch":        errorOf(succeed(app.Watch(ctx, client.WatchOptions{Start: start})).Next()),
			"compact":      app.Compact(ctx, 2),
			"inspect":      api.Error(errorOf(pb.NewClusterClient(loginConn(t, address, "app")).InspectKey(ctx, &pb.InspectKeyRequest{Key: start}))),
		} {
			if expectDenied(t, what, err, `user "app"`); errors.Is(err, client.ErrUndetermined) {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
	t.Run("WatchLosesRight", func(t *testing.T) {
		admin.grant("app", authpb.Permission_READ, "/news", "")
		lost, kept := succeed(app.Watch(ctx, client.WatchOptions{Key: []byte("/news")})), succeed(app.Watch(ctx, client.WatchOptions{Key: []byte("b")}))
		succeed(root.Put(ctx, []byte("/news"), nil))
		succeed(lost.Next())
		admin.revoke("app", "/news", "")
		succeed(root.Put(ctx, []byte("/news"), nil))
		expectDenied(t, "the watch", errorOf(lost.Next()), "read all keys in the range")
		if revision := succeed(root.Put(ctx, []byte("b"), nil)); succeed(kept.Next()).Events[0].Revision != revision {
			t.Error("the other watch has missed its event")
		}
	})
	t.Run("the password changes", func(t *testing.T) {
		admin.setPassword("app", "app") // ends the token
		succeed(app.Put(ctx, []byte("a"), nil))
		admin.setPassword("app", "another")
		if _, err := app.Get(ctx, []byte("a")); !errors.Is(err, client.ErrLoginFailed) {
			t.Error(err)
		}
	})
	t.Run("audit log", func(t *testing.T) {
		_ = root.Compact(ctx, 2)
		var log string
		for _, want := range []string{"native get", "native watch", "native batch", `"compaction"`} {
			for deadline := time.Now().Add(time.Minute); !strings.Contains(log, want); time.Sleep(10 * time.Millisecond) {
				if log = string(succeed(os.ReadFile(auditLog))); time.Now().After(deadline) {
					t.Fatalf("no %s in\n%s", want, log)
				}
			}
		}
		if strings.Contains(log, "top-secret") || strings.Contains(log, "guess") {
			t.Errorf("a secret in\n%s", log)
		}
	})
	t.Run("authentication is switched off", func(t *testing.T) {
		succeed(admin.auth.AuthDisable(ctx, &etcdpb.AuthDisableRequest{}))
		succeed(nobody.Get(ctx, []byte("/secret")))
		succeed(root.Get(ctx, []byte("/secret")))
	})
}

// useOwnRange calls what takes several requests or shards. None may ask for more than its caller has.
func useOwnRange(t *testing.T, c *client.Client) {
	ctx, start, end := t.Context(), []byte(appStart), []byte(appEnd)
	succeed(c.DeleteRange(ctx, start, end))
	w := succeed(c.Watch(ctx, client.WatchOptions{Start: start, End: end, Previous: true}))
	defer w.Close()
	keys := [][]byte{start, []byte("m"), []byte("\x8f\xff")}
	succeed(c.Transact(ctx, func(tx *client.Tx) (err error) {
		for _, scanErr := range tx.Scan(client.ScanOptions{Start: start, End: end}) {
			err = scanErr
		}
		for _, key := range keys {
			err = errors.Join(err, tx.Put(key, key))
		}
		return err
	}))
	if events := succeed(w.Next()).Events; len(events) != len(keys) {
		t.Errorf("events: %v", events)
	}
	for _, reverse := range []bool{false, true} {
		if rows, _, err := c.ScanPage(ctx, client.ScanOptions{Start: start, End: end, Reverse: reverse}); err != nil || len(rows) != len(keys) {
			t.Errorf("a scan, in reverse: %v: %v, %v", reverse, rows, err)
		}
	}
	if n := succeed(c.Count(ctx, start, end, 0)); n != int64(len(keys)) {
		t.Errorf("%d keys", n)
	}
	session := succeed(c.NewSession(ctx, time.Minute))
	lock := succeed(session.Lock(ctx, "lock"))
	expectDenied(t, "a lock outside", errorOf(session.Lock(ctx, "/lock")), `write key "/lock/`)
	if err := errors.Join(lock.Unlock(ctx), session.Close(ctx)); err != nil {
		t.Error(err)
	}
	if done := succeed(c.DeleteRange(ctx, start, end)); done.Deleted != uint64(len(keys)) {
		t.Errorf("%+v", done)
	}
	succeed(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.DeleteAllOp(start, end)}}))
}

// A client without a user sends no token. Its certificate is all that it has.
func TestClientsWithOnlyACertificate(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startSecureServer(t)
	open := func(o client.Options) (*client.Client, error) {
		o.Endpoints, o.CertsDir = []string{n.address}, n.dir
		return openNative(t, o)
	}
	ctx, admin := t.Context(), newNativeAdmin(t, n.connect(certs.Admin))
	old, operator := succeed(open(client.Options{CertName: "client"})), succeed(open(client.Options{CertName: "admin"}))
	withUser := succeed(open(client.Options{CertName: "client", User: "root", Password: "root"}))
	succeed(old.Put(ctx, []byte("a"), nil))
	admin.enable()

	succeed(operator.Put(ctx, []byte("z"), nil))
	expectDenied(t, "a name that is no user's", errorOf(old.Get(ctx, []byte("a"))), `no user has the certificate's name "client"`)
	expectDenied(t, "open", errorOf(open(client.Options{CertName: "client"})), "no user's name")
	// It learns nothing of the shards either.
	s, _ := openStreamWithHandshake(t, n.connect(certs.Client), shard.ClientHandshake{Cluster: old.Cluster(), Session: 1, Stream: 1, Node: 1})
	directory := router.DirectorySpan()
	scan := shard.AppendCommand(nil, &shard.Command{Kind: shard.KindScan, Start: directory.Start, End: directory.End})
	if err := s.Send(shard.AppendRequest(shard.BeginRequests(nil), &shard.Request{ID: 1, Command: scan}), nil); err != nil {
		t.Fatal(err)
	}
	succeed(shard.DecodeResponses(succeed(receiveResponses(s)), func(p shard.Response) { expectDenied(t, "the directory", p.Err, "no user") }))

	admin.addUser("client")
	admin.grant("client", authpb.Permission_READWRITE, "a", "b")
	succeed(old.Put(ctx, []byte("a"), nil))
	expectDenied(t, "beyond its range", errorOf(old.Get(ctx, []byte("z"))), `user "client" has no permission to read key "z"`)
	succeed(withUser.Get(ctx, []byte("z"))) // the user overrides the certificate
}
