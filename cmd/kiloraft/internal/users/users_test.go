package users

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// fakeAuth is an Auth service that keeps what it was last sent.
type fakeAuth struct {
	etcdpb.UnimplementedAuthServer
	address string
	failure error // of RoleAdd

	mu           sync.Mutex
	login, added string // NAME=PASSWORD
	permission   *authpb.Permission
	rolesAdded   int
}

func serveAuth(t *testing.T, failure error) *fakeAuth {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f, s := &fakeAuth{address: l.Addr().String(), failure: failure}, grpc.NewServer()
	etcdpb.RegisterAuthServer(s, f)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) })
	t.Cleanup(serving.Wait)
	t.Cleanup(s.Stop)
	return f
}

// run runs a command line whose arguments are separated by blanks. Two single quotes are an empty one.
func (f *fakeAuth) run(t *testing.T, c clitest.Command, line string) clitest.Result {
	t.Helper()
	f.locked(func() { f.login, f.added = "", "" })
	args := strings.Split(strings.ReplaceAll(line, "''", ""), " ")
	r := c.Run(t, append(args, "--endpoints", f.address)...)
	if strings.Contains(r.Stdout+r.Stderr, "cret") {
		t.Errorf("%s shows the password: %+v", line, r)
	}
	f.locked(func() {}) // the test reads what the calls have written
	return r
}

func (f *fakeAuth) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func TestAStandbyIsNamed(t *testing.T) {
	f := serveAuth(t, rpctypes.ErrGRPCNotSupportedForLearner)
	for _, line := range []string{"auth status", "role add r"} {
		f.run(t, clitest.Command{}, line).Fails(t, cli.ExitFailed, "this cluster is a standby", "on its source")
	}
}

func (f *fakeAuth) AuthStatus(context.Context, *etcdpb.AuthStatusRequest) (*etcdpb.AuthStatusResponse, error) {
	if f.failure == rpctypes.ErrGRPCNotSupportedForLearner { // a standby rejects every call
		return nil, f.failure
	}
	return &etcdpb.AuthStatusResponse{}, nil
}

func (f *fakeAuth) Authenticate(_ context.Context, q *etcdpb.AuthenticateRequest) (*etcdpb.AuthenticateResponse, error) {
	f.locked(func() { f.login = q.Name + "=" + q.Password })
	return &etcdpb.AuthenticateResponse{Token: "t"}, nil
}

func (f *fakeAuth) UserAdd(_ context.Context, q *etcdpb.AuthUserAddRequest) (*etcdpb.AuthUserAddResponse, error) {
	f.locked(func() { f.added = q.Name + "=" + q.Password })
	return &etcdpb.AuthUserAddResponse{}, nil
}

func (f *fakeAuth) RoleAdd(context.Context, *etcdpb.AuthRoleAddRequest) (*etcdpb.AuthRoleAddResponse, error) {
	f.locked(func() { f.rolesAdded++ })
	return &etcdpb.AuthRoleAddResponse{}, f.failure
}

func (f *fakeAuth) RoleGrantPermission(_ context.Context, q *etcdpb.AuthRoleGrantPermissionRequest) (*etcdpb.AuthRoleGrantPermissionResponse, error) {
	f.locked(func() { f.permission = q.Perm })
	return &etcdpb.AuthRoleGrantPermissionResponse{}, nil
}

func passwordFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPasswordFilesAsPeopleSaveThem(t *testing.T) {
	f := serveAuth(t, nil)
	for content, want := range map[string]string{
		"secret": "secret", "secret\n": "secret", "secret\r\n": "secret", "secret\r": "secret", "\ufeffsecret\r\n\r\n": "secret",
		"\xff\xfes\x00e\x00c\x00r\x00e\x00t\x00\r\x00\n\x00": "secret", "secret\nsecret\n": "secret", " \"se: crët\" \n": ` "se: crët" `,
		"\xfe\xff\x00s\x00\xeb": "së", "\ufeff\ufeffsecret": "secret", "sec\x00ret\n": "sec\x00ret", "s": "s",
	} {
		path := passwordFile(t, content)
		f.run(t, clitest.Command{}, "user add a --new-user-password-file "+path+" --user b --password-file "+path).Succeeds(t)
		if f.added != "a="+want || f.login != "b="+want {
			t.Errorf("%q in a file: %q and %q", content, f.added, f.login)
		}
		if f.run(t, clitest.Command{Stdin: content}, "user add a").Succeeds(t); f.added != "a="+want {
			t.Errorf("%q on standard input: %q", content, f.added)
		}
	}
	for content, message := range map[string]string{
		"": "empty", "\r\n": "empty", "root\nsecret\n": "several lines", "secret\xe9": "not UTF-8",
		"s\x00e\x00": "UTF-16 without a byte order mark", "\xff\xfe\x00\x00s\x00\x00\x00": "UTF-32",
		"a\ra\r":                     "CR alone",
		strings.Repeat("secret", 13): "78 bytes, the limit is 72", strings.Repeat("secret", 1000): "too long",
	} {
		f.run(t, clitest.Command{Stdin: content}, "user add a").Fails(t, cli.ExitUsage, message)
	}
}

func TestThePasswordOfTheCallerIsNotTheNewOne(t *testing.T) {
	serveAuth(t, nil).run(t, clitest.Command{}, "user add a --user root --password secret").Fails(t, cli.ExitUsage, "--new-user-password-file")
}

func TestNewUserAsEtcdctlTakesIt(t *testing.T) {
	f := serveAuth(t, nil)
	for line, want := range map[string]string{
		"a:se:cret": "a=se:cret", "a --interactive=false": "a=piped", "system:a --no-password": "system:a=", "system:a --new-user-password secret": "system:a=secret",
	} {
		if f.run(t, clitest.Command{Stdin: "piped\n"}, "user add "+line).Succeeds(t, "added user"); f.added != want {
			t.Errorf("%s: %q", line, f.added)
		}
	}
}

func TestTerminalAsksTwice(t *testing.T) {
	f := serveAuth(t, nil)
	f.run(t, clitest.Command{Terminal: true, Stdin: "own-secret\nsecret\nsecret\n"}, "user add a --user root").
		Is(t, cli.ExitDone, "added user \"a\", without a role\n",
			"Password for \"root\": \nNew password for \"a\": \nConfirm the password: \n")
	if f.login != "root=own-secret" || f.added != "a=secret" {
		t.Errorf("%q and %q", f.login, f.added)
	}
	if f.run(t, clitest.Command{Terminal: true, Stdin: "secret\nsecrets\n"}, "user add a").Fails(t, cli.ExitFailed, "differ"); f.added != "" {
		t.Errorf("%q was added", f.added)
	}
}

func TestFlagsOfTheUserPrecedeVariables(t *testing.T) {
	f, path := serveAuth(t, nil), passwordFile(t, "file-secret\n")
	for _, c := range []struct{ user, password, flags, want string }{
		{"", "", " --user a:se:cret", "a=se:cret"},
		{"", "", " --user system:a --password secret", "system:a=secret"},
		{"a:secret\r", "", "", "a=secret"},
		{"a", "\ufeffsecret\r", "", "a=secret"},
		{`"a:secret"`, "", "", "a=secret"},
		{"system:a\r", "secret\r", "", "system:a=secret"},
		{"b", "secret", " --user a", "a=secret"},
		{"b", "other", " --user a:secret", "a=secret"},
		{"a", "other", " --password-file " + path, "a=file-secret"},
		{"a:other", "", " --password secret", "a:other=secret"},
		{"", "secret", "", ""},
	} {
		env := map[string]string{"KILORAFT_USER": c.user, "KILORAFT_PASSWORD": c.password}
		if f.run(t, clitest.Command{Env: env}, "auth status"+c.flags).Succeeds(t); f.login != c.want {
			t.Errorf("%+v: %q", c, f.login)
		}
		f.run(t, clitest.Command{Env: env}, "user add --new-user-password secret --help"+c.flags).Succeeds(t, "--password-file")
	}
}

func TestPermissions(t *testing.T) {
	f := serveAuth(t, nil)
	for _, c := range []struct{ args, key, end, says string }{
		{"read a", "a", "", `read the key "a"`},
		{"WRITE a c", "a", "c", `write the keys from "a" up to, but not including, "c"`},
		{"readwrite a/ --prefix", "a/", "a0", `read and write the keys with the prefix "a/"`},
		{`read-write --prefix a\xff`, "a\xff", "b", `read and write the keys with the prefix "a\xff"`},
		{`read --prefix \xff`, "\xff", "\x00", `read the keys from "\xff" on`},
		{"read a --from-key", "a", "\x00", `read the keys from "a" on`},
		{"read '' --prefix", "\x00", "\x00", "read all keys"},
		{"read '' b", "\x00", "b", `read the keys from "\x00" up to, but not including, "b"`},
	} {
		f.run(t, clitest.Command{}, "role grant-permission r "+c.args).Prints(t, `role "r" may `+c.says+"\n")
		if string(f.permission.Key) != c.key || string(f.permission.RangeEnd) != c.end {
			t.Errorf("%s: %v", c.args, f.permission)
		}
	}
	f.run(t, clitest.Command{}, "role grant-permission r rw a c -o json").IsJSON(t, cli.ExitDone, `{"role":"r","access":"readwrite","kind":"range","key":"a","end":"c"}`)
}

func TestWrongUsage(t *testing.T) {
	f := serveAuth(t, nil)
	for line, message := range map[string]string{
		"user add":             "USER is missing",
		"user add a secret":    "USER is the only argument",
		"user passwd a secret": "USER is the only argument",
		"user add :secret":     "the name is empty",
		"user add a --no-password --new-user-password secret":              "not both",
		"user add a --new-user-password secret --new-user-password-file f": "not both",
		"user add a --new-user-password ''":                                "the password is empty",
		"user add a --password secret":                                     "--user is missing",
		"user list --user a":                                               "the password is missing",
		"user list --user a:":                                              "the password is empty",
		"user list --user :secret":                                         "the name is empty",
		"user list --user a --password secret --password-file f":           "not both",
		"user grant-role a":                                                "ROLE is missing",
		"user rm a":                                                        "did you mean delete?",
		"role grant-permission r all a":                                    "must be read, write or readwrite",
		"role grant-permission r read ''":                                  "KEY is empty",
		"role grant-permission r read a ''":                                "END is empty",
		"role grant-permission r read b a":                                 "the range is empty",
		"role grant-permission r read a b --prefix":                        "only one of them",
		"role revoke-permission r a --prefix --from-key":                   "only one of them",
	} {
		f.run(t, clitest.Command{}, line).Fails(t, cli.ExitUsage, message)
	}
}

func TestChangeIsNotRepeatedAtAnotherEndpoint(t *testing.T) {
	first, second := serveAuth(t, status.Error(codes.Unavailable, "no answer")), serveAuth(t, nil)
	args := []string{"role", "add", "r", "--endpoints", first.address + "," + second.address}
	clitest.Command{}.Run(t, args...).Fails(t, cli.ExitFailed, "may have taken effect")
	second.locked(func() {
		if second.rolesAdded != 0 {
			t.Error("it was repeated")
		}
	})
}
