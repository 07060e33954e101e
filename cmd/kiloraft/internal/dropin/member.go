package dropin

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/network/certs"
)

const (
	defaultPeerURL = "http://localhost:2380"
	autoTLSName    = "auto-tls.pem"
)

// Dir returns the data directory.
func (f *Flags) Dir() datadir.Dir {
	return datadir.Dir(cmp.Or(f.Text("data-dir"), f.Text("name")+".etcd"))
}

// intent returns the flags --initial-*. Those that are left out keep their saved values. After the member has had a
// cluster only its own URLs can change, so that it can move.
func (f *Flags) intent(saved datadir.Intent) datadir.Intent {
	i := saved
	i.PeerURLs = cmp.Or(strings.Join(f.list("initial-advertise-peer-urls"), ","), saved.PeerURLs, defaultPeerURL)
	if i.PeerURLs != saved.PeerURLs {
		i.ListedURLs = ""
	}
	if saved.Fulfilled {
		return i
	}
	if f.Given("initial-cluster") {
		i.Cluster, i.State = f.Text("initial-cluster"), ""
	}
	i.State = cmp.Or(f.given["initial-cluster-state"], i.State, f.Text("initial-cluster-state"))
	i.Token = cmp.Or(f.given["initial-cluster-token"], i.Token, f.Text("initial-cluster-token"))
	return i
}

// findMember configures the member of a directory that is not etcd's.
func (f *Flags) findMember(ctx context.Context, n *Node) (err error) {
	if n.state == datadir.Empty && f.Given("wal-dir") {
		if err := n.dir.CheckNoLog(f.Text("wal-dir")); err != nil {
			return err
		}
	}
	if !n.intent.Fulfilled {
		if err := f.resolveList(ctx, &n.intent); err != nil {
			return err
		}
	}
	n.Config.Member, err = f.member(n.intent)
	return err
}

// member returns the member that has an intent. Without --initial-cluster it is the only one.
func (f *Flags) member(i datadir.Intent) (*member.Config, error) {
	if isSocket(i.PeerURLs) && f.hasOnlyPeerSockets() { // see listenAlone
		if i.Cluster == f.Text("name")+"="+i.PeerURLs {
			i.Cluster = ""
		}
		i.PeerURLs = defaultPeerURL
	}
	m := &member.Config{Name: f.Text("name"), PeerURLs: strings.Split(cmp.Or(i.ListedURLs, i.PeerURLs), ","),
		ClientURLs: f.list("advertise-client-urls"), Token: i.Token, Existing: i.State == "existing",
		Alone: f.On("force-new-cluster"), NoTokens: f.isEmptied("auth-token")}
	m.LatestToken = cmp.Or(f.given["initial-cluster-token"], i.Token)
	m.Remote = !member.IsLocal(m.PeerURLs[0])
	m.Hints, _ = member.ParseCluster(f.given["initial-cluster"]) // a member that has a cluster refuses no list
	if len(m.ClientURLs) == 0 {
		m.ClientURLs = f.list("listen-client-urls")
	}
	for _, u := range m.PeerURLs {
		if _, err := member.Address(u); err != nil {
			return nil, fmt.Errorf("--initial-advertise-peer-urls: %w", err)
		}
	}
	var err error
	if m.LearnersMax, err = f.number("max-learners"); err != nil {
		return nil, err
	}
	m.LearnersMax = cmp.Or(m.LearnersMax, -1)
	if m.InitialCluster, err = member.ParseCluster(i.Cluster); err != nil {
		return nil, err
	}
	if f.Given("discovery-srv") && !i.Fulfilled {
		m.Alias, _ = member.Address(m.PeerURLs[0])
	}
	if len(m.InitialCluster) == 0 {
		m.InitialCluster = []member.Peer{{Name: m.Name, URLs: m.PeerURLs}}
	}
	switch {
	case i.Fulfilled:
	case !m.Existing && i.State != "new":
		return nil, fmt.Errorf("--initial-cluster-state must be new or existing, got %q", i.State)
	case !slices.ContainsFunc(m.InitialCluster, func(p member.Peer) bool { return p.Name == m.ListedName() }):
		return nil, fmt.Errorf("--initial-cluster lacks this member; add %s=%s, or correct --name", m.Name, m.PeerURLs[0])
	}
	return m, nil
}

// Prepare makes the data directory ready for server.Run.
func (n *Node) Prepare() error {
	if n.state == datadir.Etcd {
		return n.signCertificate()
	}
	if err := n.save(n.intent); err != nil {
		return err
	}
	if n.state == datadir.Empty {
		if err := n.dir.PlaceDecoy(); err != nil {
			return err
		}
	}
	return n.signCertificate()
}

// chooseAutoTLS returns the files of --auto-tls. Clients may trust etcd's certificate, so it stays while it is valid.
func (n *Node) chooseAutoTLS(hosts []string) (certFile, keyFile string) {
	own := n.dir.File(autoTLSName)
	certFile, keyFile = n.dir.EtcdsAutoTLS()
	if !exists(own) && exists(certFile) {
		_, err := certs.OpenForeignPort(certs.ForeignPortConfig{CertFile: certFile, KeyFile: keyFile}, discard)
		if err == nil {
			return certFile, keyFile
		}
		n.warnf("--auto-tls is generating a new certificate because etcd's cannot be reused: %v", err)
	}
	n.selfSignedFor = hosts
	return own, own
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// signCertificate makes the certificate of --auto-tls, once.
func (n *Node) signCertificate() error {
	path := n.dir.File(autoTLSName)
	if n.selfSignedFor == nil || exists(path) {
		return nil
	}
	pem, err := certs.SelfSigned(n.selfSignedFor)
	if err != nil {
		return err
	}
	return datadir.WriteFile(path, pem)
}

// Fulfil records that the store has an identity.
func (n *Node) Fulfil() error {
	n.intent.Fulfilled = true
	return n.save(n.intent)
}

func (n *Node) save(i datadir.Intent) error {
	if i == n.saved {
		return nil
	}
	n.saved = i
	return n.dir.SaveIntent(i)
}
