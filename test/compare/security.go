package main

import (
	"context"
	"crypto/tls"
	"errors"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/network/certs"
)

// adminClient is the name in the certificate of all clients.
const adminClient = "compare"

const usersName, usersPassword, rootPassword = "app", "password", "root's password"

func errorOf[T any](_ T, err error) error { return err }

// makeCerts makes the nodes that start later use mutual TLS. Both stores take the same files.
func (c *cluster) makeCerts() error {
	c.certs = filepath.Join(c.Dir, "certs")
	r := certs.Request{Dir: c.certs}
	return errors.Join(errorOf(certs.CreateCA(r)), errorOf(certs.CreateNode(r, []string{"127.0.0.1"})),
		errorOf(certs.CreateClient(r, adminClient, true)))
}

// securityFlag returns the flag with which a node of Kiloraft starts.
func (c *cluster) securityFlag() string {
	if c.certs == "" {
		return "--insecure"
	}
	return "--certs-dir=" + c.certs
}

// commandLine returns the arguments of a command of Kiloraft that calls the first node. A cluster of
// `kiloraft etcd` needs no more, because Command calls its peer addresses.
func (c *cluster) commandLine(args ...string) []string {
	if c.etcdOnly {
		return args
	}
	if c.certs != "" {
		args = append(args, c.securityFlag(), "--client", adminClient)
	}
	return append(args, "--endpoints", c.Nodes[0].Address)
}

// clientTLS returns nil if the cluster has no TLS.
func (c *cluster) clientTLS() (*tls.Config, error) {
	if c.certs == "" {
		return nil, nil
	}
	own := filepath.Join(c.certs, "client."+adminClient)
	files := transport.TLSInfo{CertFile: own + ".crt", KeyFile: own + ".key", TrustedCAFile: c.certs + "/ca.crt"}
	return files.ClientConfig()
}

// connect returns etcd's client for one node. It logs in if the cluster has TLS.
func (c *cluster) connect(i int, user, password string) (*clientv3.Client, error) {
	config, err := c.clientTLS()
	if err != nil {
		return nil, err
	}
	if config == nil {
		user, password = "", ""
	}
	return clientv3.New(clientv3.Config{Endpoints: []string{c.Nodes[i].Address}, TLS: config, Username: user,
		Password: password, DialTimeout: readyTimeout, Logger: zap.NewNop()})
}

// enableUsers switches authentication on, with root and a user that may read and write all keys.
func (c *cluster) enableUsers(ctx context.Context) error {
	root, err := c.connect(0, "", "")
	if err != nil {
		return err
	}
	defer root.Close()
	return errors.Join(errorOf(root.UserAdd(ctx, "root", rootPassword)), errorOf(root.UserGrantRole(ctx, "root", "root")),
		errorOf(root.UserAdd(ctx, usersName, usersPassword)), errorOf(root.RoleAdd(ctx, usersName)),
		errorOf(root.RoleGrantPermission(ctx, usersName, "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite))),
		errorOf(root.UserGrantRole(ctx, usersName, usersName)), errorOf(root.AuthEnable(ctx)))
}
