package dropin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/etcd/member"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// Node is the node that the flags describe.
type Node struct {
	Config server.Config

	dir           datadir.Dir
	intent, saved datadir.Intent
}

// Translate returns the node. It reads the data directory, and writes nothing.
func (f *Flags) Translate() (n *Node, err error) {
	n = &Node{dir: f.Dir()}
	if n.saved, err = n.dir.Intent(); err != nil {
		return nil, err
	}
	n.intent = f.intent(n.saved)
	c := &n.Config
	if c.Member, err = f.member(n.intent); err != nil {
		return nil, err
	}
	if err := f.checkLimits(); err != nil {
		return nil, err
	}
	c.Store, c.AuditLog, c.Insecure = n.dir.Store(), f.Text("audit-log"), true
	if urls := f.list("listen-peer-urls"); len(urls) != 1 || !strings.HasPrefix(urls[0], "http://") {
		return nil, errors.New("--listen-peer-urls must be one http:// URL on a loopback address")
	}
	if c.Listen, err = member.Address(f.list("listen-peer-urls")[0]); err != nil {
		return nil, err
	}
	c.EtcdPort = server.EtcdPortConfig{
		ListenURLs:    append(f.list("listen-client-urls"), f.list("listen-client-http-urls")...),
		AdvertiseURLs: c.Member.ClientURLs,
		CertFile:      f.Text("cert-file"), KeyFile: f.Text("key-file"),
		TLSMinVersion: f.Text("tls-min-version"), TLSMaxVersion: f.Text("tls-max-version"),
		CipherSuites: f.list("cipher-suites"), AllowPlaintext: true, AllowAnonymous: true,
	}
	return n, nil
}

// checkLimits refuses a limit that promises clients more than they would get.
func (f *Flags) checkLimits() error {
	for name, most := range map[string]uint64{"max-request-bytes": shard.ValueBytesMax, "max-txn-ops": shard.BatchOpsMax} {
		if n, err := strconv.ParseUint(f.Text(name), 0, 64); f.Given(name) && (err != nil || n > most) {
			return fmt.Errorf("--%s must be a number up to Kiloraft's limit, %d; lower it, or leave it out", name, most)
		}
	}
	return nil
}
