package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// Tools that declare users supply the same hash of a password each time.
func TestTheSameHashRevivesNoToken(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startAuthNode(t)
	n.enable()
	hashOf := func(password string) string {
		return base64.StdEncoding.EncodeToString(succeed(bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)))
	}
	same, conn := hashOf("app"), n.stranger()
	add := func() { succeed(n.admin.UserAdd(n.ctx, &etcdpb.AuthUserAddRequest{Name: "app", HashedPassword: same})) }
	set := func(hash string) {
		succeed(n.admin.UserChangePassword(n.ctx, &etcdpb.AuthUserChangePasswordRequest{Name: "app", HashedPassword: hash}))
	}
	add()
	for name, change := range map[string]func(){
		"deleted and added": func() {
			succeed(n.admin.UserDelete(n.ctx, &etcdpb.AuthUserDeleteRequest{Name: "app"}))
			add()
		},
		"changed and changed back": func() {
			set(hashOf("other"))
			set(same)
		},
	} {
		earlier := n.as("app")
		change()
		expectStatus(t, name, rangeOf(earlier, conn, "k"), rpctypes.ErrGRPCInvalidAuthToken)
		expectStatus(t, name+", after a login", rangeOf(n.as("app"), conn, "k"), rpctypes.ErrGRPCPermissionDenied)
	}
}

// A put with ignore_value sends the stored value again, and so its size decides whether the batch is too large.
func TestAnErrorTellsAWriterNoSizeOfAValue(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startAuthNode(t)
	n.addUser("app")
	succeed(n.admin.RoleGrantPermission(n.ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: "app",
		Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("a"), RangeEnd: []byte("d")}}))
	n.enable()
	kv, root, touch := etcdpb.NewKVClient(n.stranger()), n.as("root"), &etcdpb.TxnRequest{}
	for _, key := range []string{"a", "b", "c"} {
		succeed(kv.Put(root, &etcdpb.PutRequest{Key: []byte(key), Value: make([]byte, shard.ValueBytesMax)}))
		put := &etcdpb.PutRequest{Key: []byte(key), IgnoreValue: true}
		touch.Success = append(touch.Success, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: put}})
	}
	for ctx, tells := range map[context.Context]bool{root: true, n.as("app"): false} {
		_, err := kv.Txn(ctx, touch)
		refusal := status.Convert(err)
		all := fmt.Sprint(refusal.Message(), refusal.Details())
		if !strings.Contains(all, "too large to be atomic") || regexp.MustCompile(`\d bytes`).MatchString(all) != tells {
			t.Errorf("%s; want a size: %v", all, tells)
		}
	}
}
