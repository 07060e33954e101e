package dropin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
)

// fakeDNS has two members. Its first answer for a name is a failure.
type fakeDNS struct{ asked bool }

func (d *fakeDNS) LookupHost(_ context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	ips := map[string][]string{"a.test": {"2001:db8::1", "192.0.2.1"}, "b.test": {"192.0.2.2"}}[host]
	if ips == nil || !d.asked {
		d.asked = true
		return nil, &net.DNSError{Name: host, IsNotFound: true}
	}
	return ips, nil
}

func (*fakeDNS) LookupSRV(_ context.Context, service, _, name string) (string, []*net.SRV, error) {
	if service != "etcd-server" && service != "etcd-server-ssl-blue" {
		return "", nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	return "", []*net.SRV{{Target: "B.test.", Port: 2380}, {Target: "a.test.", Port: 2380}}, nil
}

func TestAMemberHasTheURLOfTheList(t *testing.T) {
	t.Chdir(t.TempDir())
	const own = "--listen-peer-urls http://192.0.2.7:1,http://192.0.2.1:1 " +
		"--initial-advertise-peer-urls http://192.0.2.1:1"
	expect := func(args, want string) *Node {
		t.Helper()
		n := start(t, args)
		if got := n.Config.Member.PeerURLs[0] + " " + n.Config.Listen; got != want {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
		return n
	}
	expect(own+" --initial-cluster default=http://b.test:1,a=http://a.test:1", "http://192.0.2.1:1 192.0.2.1:1")
	n := expect(own+" --initial-cluster default=http://a.test:1,b=http://b.test:1", "http://a.test:1 192.0.2.1:1")
	if err := errors.Join(n.Fulfil(), os.MkdirAll(n.Config.Store+"/table", 0o700)); err != nil {
		t.Fatal(err)
	}
	expect(own+" --discovery left-over --discovery-srv gone --discovery-srv-name x", "http://a.test:1 192.0.2.1:1")
	expect(own+" --initial-advertise-peer-urls http://192.0.2.7:1", "http://192.0.2.7:1 192.0.2.7:1")
}

func TestMembersDiscoverTheSameList(t *testing.T) {
	t.Chdir(t.TempDir())
	for scheme, name := range map[string]string{"http": "", "https": "blue"} {
		lists := map[string]bool{}
		for advertised, listed := range map[string]string{"192.0.2.1": "a.test:2380", "b.test": "b.test:2380"} {
			n, err := translate(fmt.Sprintf("--discovery-srv test --discovery-srv-name=%s "+
				"--initial-advertise-peer-urls %s://%s:2380", name, scheme, advertised))
			if err != nil {
				t.Fatal(err)
			}
			m := n.Config.Member
			if m.ListedName() != listed || m.PeerURLs[0] != scheme+"://"+listed || len(m.InitialCluster) != 2 ||
				m.Check() != nil || m.FoundsIfWiped {
				t.Errorf("got %+v", m)
			}
			lists[fmt.Sprint(m.InitialCluster)] = true
		}
		if len(lists) != 1 {
			t.Errorf("the lists differ: %v", lists)
		}
	}
}
