package standby

import (
	"strings"
	"testing"
	"time"
)

func TestAdvertisedURLs(t *testing.T) {
	for _, c := range []struct {
		url, reached, want string
		local              bool
	}{
		{"http://0.0.0.0:2379", "10.0.0.1:2379", "http://10.0.0.1:2379", false},
		{"https://[::]:2379/", "https://[fd00::1]:1", "https://[fd00::1]:2379", false},
		{"http://0.0.0.0:2379", "unix:///run/etcd", "http://0.0.0.0:2379", true},
		{"http://localhost:2379", "10.0.0.1:2379", "http://localhost:2379", true},
		{"etcd:2379", "10.0.0.1:2379", "etcd:2379", false},
	} {
		if got := parseEndpoint(c.url).on(parseEndpoint(c.reached)); got.String() != c.want || got.isLocal() != c.local {
			t.Errorf("%+v: got %v, local %v", c, got, got.isLocal())
		}
	}
}

func FuzzParseEndpoint(f *testing.F) {
	f.Add("https://[::1]:2379/")
	f.Fuzz(func(t *testing.T, text string) {
		if e := parseEndpoint(text); !strings.Contains(text, e.String()) {
			t.Errorf("%q has become %q", text, e)
		}
	})
}

func FuzzParseProcess(f *testing.F) {
	const metrics = "etcd_server_id{server_id=\"8e\"} 1\n" +
		"# TYPE etcd_server_has_leader gauge\netcd_server_has_leader 1\n" +
		"# TYPE process_start_time_seconds gauge\nprocess_start_time_seconds 1.79870000012e+09\n"
	leaderless := strings.Replace(metrics, "leader 1", "leader 0", 1)
	f.Add(metrics)
	f.Add(leaderless)
	f.Add("404 page not found\n")
	f.Add("etcd_server_id 1\nprocess_start_time_seconds 1\n")
	f.Add("etcd_server_id{server_id=\"8e\"} 1\nprocess_start_time_seconds 1\n")
	f.Fuzz(func(t *testing.T, text string) {
		p := parseProcess(strings.NewReader(text), time.Unix(1798700010, 0))
		right := p.GetMember() == 0x8e && time.Duration(p.GetUptime()).Truncate(time.Second) == 8*time.Second
		if (p != nil && (p.Start == 0 || text == leaderless)) || (text == metrics && !right) {
			t.Errorf("got %v", p)
		}
	})
}
