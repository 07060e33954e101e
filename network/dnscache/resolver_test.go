package dnscache

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/kiloraft/kiloraft/test/kit/dnstest"
)

var nameServer = dnstest.Install()

func TestAPartialAnswerDoesNotReplaceTheLastOne(t *testing.T) {
	const host, fails = "dual" + dnstest.Domain, "fails"
	systemHosts.entries.Remove(host)
	for _, c := range []struct{ a, aaaa, want string }{
		{"127.0.0.1", fails, "[127.0.0.1]"}, // some name servers always do that
		{"127.0.0.1", "::1", "[127.0.0.1 ::1]"},
		{fails, "::1", "[127.0.0.1 ::1]"},
		{"127.0.0.2", fails, "[127.0.0.2]"}, // the name has moved
		{"127.0.0.2", "::1", "[127.0.0.2 ::1]"},
		{"", "::1", "[::1]"}, // a record was deleted
	} {
		nameServer.Script(host, func(kind dnsmessage.Type) ([]netip.Addr, dnsmessage.RCode) {
			switch text := map[dnsmessage.Type]string{dnsmessage.TypeA: c.a, dnsmessage.TypeAAAA: c.aaaa}[kind]; text {
			case fails:
				return nil, dnsmessage.RCodeServerFailure
			case "":
				return nil, dnsmessage.RCodeSuccess
			default:
				return []netip.Addr{netip.MustParseAddr(text)}, dnsmessage.RCodeSuccess
			}
		})
		_, l, _ := systemHosts.begin(host)
		<-l.done // so a busy machine cannot make the answer stale
		ips, _, err := System(slog.New(slog.DiscardHandler)).LookupHost(t.Context(), host)
		if slices.SortFunc(ips, netip.Addr.Compare); fmt.Sprint(ips) != c.want || err != nil {
			t.Errorf("%+v: got %v, %v", c, ips, err)
		}
		_, l, _ = systemHosts.begin(host)
		<-l.done // so the next step joins no lookup of this one
	}
}
