package gateway

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestJSONMatchesEtcd(t *testing.T) {
	p := startPair(t)
	p.run("keys", keys)
	p.run("spellings", spellings)
	p.run("bad requests", badRequests)
	p.run("leases", leases)
	p.run("watches", watches)
	p.run("WebSockets", webSockets)
	p.run("locks and elections", locksAndElections)
	p.run("compaction", compaction)
	p.run("probes", probes)
	p.run("users", users)
}

func probes(p pair) {
	for _, path := range []string{
		"/version", "/health", "/health?serializable=true", "/health?serializable=false&exclude=NOSPACE", "/livez", "/livez?verbose",
		"/livez/serializable_read", "/readyz", "/readyz?verbose", "/readyz?verbose&exclude=data_corruption&exclude=other",
		"/readyz/linearizable_read?verbose", "/readyz/serializable_read", "/readyz/data_corruption", "/readyz/non_learner",
	} {
		p.ask(200, http.MethodGet, path, "")
	}
	p.ask(404, http.MethodGet, "/readyz/other", "")
	p.ask(404, http.MethodGet, "/v2/keys", "")
	p.ask(405, http.MethodPost, "/health", "")
}

func keys(p pair) {
	p.post(200, "/v3/kv/put", `{"key":<k/a>,"value":<1>}`)
	p.post(200, "/v3/kv/put", `{"key":<k/a>,"value":<2>,"prev_kv":true}`)
	p.post(200, "/v3/kv/put", `{"key":<k/b>}`)
	p.post(200, "/v3/kv/put", `{"key":<k/c>,"value":<`+strings.Repeat("large", 40_000)+`>}`)
	p.post(200, "/v3/kv/range", `{"key":<k/a>}`)
	p.post(200, "/v3/kv/range", `{"key":<k/none>}`)
	p.post(200, "/v3/kv/range", `{"key":<k/>,"range_end":<k0>}`)
	p.post(200, "/v3/kv/range", `{"key":<k/>,"range_end":<k0>,"limit":2,"keys_only":true,"sort_order":"DESCEND","sort_target":"KEY"}`)
	p.post(200, "/v3/kv/range", `{"key":<k/>,"range_end":<k0>,"count_only":true}`)
	p.post(200, "/v3/kv/txn", `{"compare":[{"key":<k/a>,"target":"VALUE","result":"EQUAL","value":<2>}],
		"success":[{"request_put":{"key":<k/a>,"value":<3>,"prev_kv":true}},{"request_range":{"key":<k/b>}}]}`)
	p.post(200, "/v3/kv/txn", `{"compare":[{"key":<k/a>,"target":"CREATE","create_revision":0}],"failure":[{"request_delete_range":{"key":<k/b>}}]}`)
	p.post(200, "/v3/kv/txn", ``)
	p.post(200, "/v3/kv/deleterange", `{"key":<k/a>,"prev_kv":true}`)
	p.post(200, "/v3/kv/deleterange", `{"key":<k/>,"range_end":<k0>}`)
}

func spellings(p pair) {
	p.post(200, "/v3beta/kv/put", `{"key":"cy//","value":"YQ=="}`)
	for _, body := range []string{
		`{"key":"cy__"}`, // base64 for URLs
		`{"key":"cy\/\/"}`,
		`{"key":"cy8","rangeEnd":<s0>,"keysOnly":true}`,
		`{"key":<s/>,"range_end":<s0>,"limit":"1","revision":0,"sort_order":1,"sort_target":"NO_SUCH_TARGET","serializable":false}`,
		`{"key":<s/>,"range_end":<s0>,"limit":1e0,"min_mod_revision":null}`,
		`{"key":"cy//","retry":{"max":[1,"}\"]"]},"timeout":2.5}`,
		"\r\n\t {\n\"key\" : \"cy//\"\n}\n",
		`{"key":"cy//"} {"key":"other"} and more`,
	} {
		p.post(200, "/v3/kv/range", body)
	}
	for _, kind := range []string{"application/json; charset=utf-8", "application/x-www-form-urlencoded", "text/plain"} {
		p.with("Content-Type", kind).post(200, "/v3/kv/range?ignored=1", `{"key":"cy//"}`)
	}
	p.with("Grpc-Timeout", "30S").with("Grpc-Metadata-hasleader", "true").post(200, "/v3/kv/range", `{"key":"cy//"}`)
	p.with("Expect", "100-continue").post(200, "/v3/kv/range", `{"key":"cy//"}`)
}

func badRequests(p pair) {
	for _, body := range []string{
		``, ` `, `{}`, `{`, `{"key":"YQ=="`, `{"key":"YQ`, `{"key":"YQ==",}`, `{"key":"YQ=="]`, `{key:"YQ=="}`, `{'key':'YQ=='}`, `{key`, `}`,
		`null`, `[]`, `[{}]`, `7`, `"text"`, `key=a&value=b`, "\xef\xbb{}", "\x00", `{"key":"\x"}`,
		`{"key":"not base64!"}`, `{"key":7}`, `{"key":{}}`, `{"key":"YQ==","key":"Yg=="}`, `{"key":"YQ==","lease":"x"}`, `{"key":"YQ==","lease":1.5}`,
		`{"key":"YQ==","lease":"9223372036854775808"}`, `{"key":"YQ==","prev_kv":"true"}`, `{"key":"YQ==","value":"YQ==","ignore_value":true}`,
		`{"key":<absent>,"ignore_value":true}`,
	} {
		p.post(400, "/v3/kv/put", body)
	}
	p.post(404, "/v3/kv/put", `{"key":<a>,"lease":"404"}`)
	p.post(400, "/v3/kv/range", `{"key":<a>,"revision":"9000000000000"}`)
	p.post(400, "/v3/kv/txn", `{"success":{}}`)
	p.post(400, "/v3/kv/txn", `{"success":[{"request_put":{"key":<a>}},{"request_put":{"key":<a>}}]}`)
	p.post(400, "/v3/kv/txn", strings.Repeat(`{"success":[{"request_txn":`, 1000)+`{}`+strings.Repeat(`}]}`, 1000))
	p.post(404, "/v3/kv/other", `{}`)
	p.post(404, "/v3/kv/put/", `{}`)
	p.ask(501, http.MethodGet, "/v3/kv/range", ``)
	p.ask(501, http.MethodPut, "/v3/kv/put", `{}`)
	p.with("Grpc-Timeout", "soon").post(400, "/v3/kv/range", `{"key":<a>}`)
}

func leases(p pair) {
	p.post(200, "/v3/lease/grant", `{"ID":"9007199254740993","TTL":600}`)
	p.post(400, "/v3/lease/grant", `{"ID":9007199254740993,"TTL":600}`)
	p.post(200, "/v3/kv/put", `{"key":<l/a>,"lease":9007199254740993}`)
	p.post(200, "/v3/kv/range", `{"key":<l/a>}`)
	p.post(200, "/v3/lease/keepalive", `{"ID":"9007199254740993"}`)
	p.post(200, "/v3/lease/keepalive", `{"ID":"9007199254740993"}`+"\n"+`{"ID":"9007199254740993"}`)
	p.post(200, "/v3/lease/keepalive", `{"ID":404}`)
	p.post(200, "/v3/lease/keepalive", ``)
	for _, prefix := range []string{"/v3/lease/", "/v3/kv/lease/"} {
		p.post(200, prefix+"leases", ``)
		p.post(200, prefix+"timetolive", `{"ID":404,"keys":true}`)
		p.post(404, prefix+"revoke", `{"ID":404}`)
	}
	p.post(200, "/v3/kv/lease/revoke", `{"ID":"9007199254740993"}`)
	p.post(200, "/v3/kv/range", `{"key":<l/a>}`)
}

func watches(p pair) {
	all := p.open("/v3/watch", `{"create_request":{"key":<w/>,"range_end":<w0>,"prev_kv":true}}`)
	all.next("created")
	deletes := p.open("/v3beta/watch", `{"createRequest":{"key":<w/a>,"filters":["NOPUT"],"watch_id":"7"}}`)
	deletes.next("created")
	p.post(200, "/v3/kv/put", `{"key":<w/a>,"value":<1>}`).keep("$revision", "revision")
	all.next("events")
	p.post(200, "/v3/kv/txn", `{"success":[{"request_put":{"key":<w/a>,"value":<2>}},{"request_put":{"key":<w/b>}}]}`)
	all.next("prev_kv")
	p.post(200, "/v3/kv/deleterange", `{"key":<w/b>}`)
	all.next("DELETE")
	p.post(200, "/v3/kv/deleterange", `{"key":<w/a>}`)
	deletes.next("DELETE")

	cancelled := p.open("/v3/watch", `{"create_request":{"key":<w/c>,"watch_id":3}} {"cancel_request":{"watch_id":3}}`)
	cancelled.next("created")
	cancelled.next("canceled")
	p.open("/v3/watch", `{"create_request":{"key":<w/b>,"range_end":<w/a>}}`).next("canceled")
}

func locksAndElections(p pair) {
	p.post(200, "/v3/lease/grant", `{"ID":17,"TTL":600}`)
	p.post(200, "/v3/lock/lock", `{"name":<lock>,"lease":17}`).keep("$key", "key")
	p.post(200, "/v3/lock/unlock", `{"key":"$key"}`)
	p.post(500, "/v3/election/leader", `{"name":<election>}`)
	campaign := p.post(200, "/v3/election/campaign", `{"name":<election>,"lease":17,"value":<first>}`)
	campaign.keep("$key", "key")
	campaign.keep("$rev", "rev")
	leader := `"leader":{"name":<election>,"key":"$key","rev":"$rev","lease":17}`
	observer := p.open("/v3/election/observe", `{"name":<election>}`)
	observer.next("kv")
	p.post(200, "/v3/election/proclaim", `{`+leader+`,"value":<second>}`)
	observer.next("kv")
	p.post(200, "/v3/election/leader", `{"name":<election>}`)
	p.post(200, "/v3/election/resign", `{`+leader+`}`)
	p.post(500, "/v3/election/resign", `{}`)
}

func compaction(p pair) {
	p.post(200, "/v3/kv/put", `{"key":<c>}`).keep("$old", "revision")
	p.post(200, "/v3/kv/put", `{"key":<c>}`).keep("$new", "revision")
	p.post(200, "/v3/kv/compaction", `{"revision":"$new"}`)
	p.post(400, "/v3/kv/range", `{"key":<c>,"revision":"$old"}`)
	compacted := p.open("/v3/watch", `{"create_request":{"key":<c>,"start_revision":"$old"}}`)
	compacted.next("created")
	compacted.next("compact_revision")
	for _, s := range p.servers() {
		text, err := io.ReadAll(p.send(s, http.MethodPost, "/v3/maintenance/snapshot", nil).Body)
		for line := range strings.Lines(string(text)) {
			if !strings.HasPrefix(line, `{"result":{`) || !strings.Contains(line, `"blob":"`) {
				p.Errorf("snapshot of %s: %.200s", s.url, line)
			}
		}
		if err != nil || len(text) == 0 {
			p.Errorf("snapshot of %s: %d bytes, %v", s.url, len(text), err)
		}
	}
}

func users(p pair) {
	p.post(200, "/v3/auth/status", ``)
	p.post(400, "/v3/auth/authenticate", `{"name":"root","password":"secret"}`)
	p.post(400, "/v3/auth/enable", ``)
	for _, name := range []string{"root", "app"} {
		p.post(200, "/v3/auth/user/add", `{"name":"`+name+`","password":"secret"}`)
		p.post(200, "/v3/auth/role/add", `{"name":"`+name+`"}`)
		p.post(200, "/v3/auth/user/grant", `{"user":"`+name+`","role":"`+name+`"}`)
	}
	p.post(200, "/v3/auth/role/grant", `{"name":"app","perm":{"permType":"READWRITE","key":<app/>,"range_end":<app0>}}`)
	p.post(200, "/v3/auth/enable", ``)

	p.ask(200, http.MethodGet, "/health", "")
	p.ask(200, http.MethodGet, "/version", "")
	p.post(400, "/v3/kv/range", `{"key":<app/a>}`)
	p.with("Authorization", "forged.1").post(401, "/v3/kv/range", `{"key":<app/a>}`)
	p.post(400, "/v3/auth/authenticate", `{"name":"app","password":"wrong"}`)
	p.post(200, "/v3/auth/authenticate", `{"name":"root","password":"secret"}`).keep("$root", "token")
	p.post(200, "/v3/auth/authenticate", `{"name":"app","password":"secret"}`).keep("$app", "token")

	root, app := p.with("Authorization", "$root"), p.with("Authorization", "$app")
	app.post(200, "/v3/kv/put", `{"key":<app/a>}`)
	p.with("Authorization", "Bearer $app").post(200, "/v3/kv/range", `{"key":<app/a>}`)
	p.with("Grpc-Metadata-Token", "$app").post(200, "/v3/kv/range", `{"key":<app/a>}`)
	app.post(403, "/v3/kv/range", `{"key":<other>}`)
	app.post(403, "/v3/auth/user/list", ``)
	app.post(403, "/v3/maintenance/snapshot", ``)
	app.open("/v3/watch", `{"create_request":{"key":<app/a>}}`).next("created")
	app.open("/v3/watch", `{"create_request":{"key":<other>}}`).next("permission denied")
	p.run("WebSockets", webSocketTokens)
	root.post(200, "/v3/auth/status", ``)
	root.post(200, "/v3/auth/user/list", ``)
	root.post(200, "/v3/auth/user/get", `{"name":"app"}`)
	root.post(200, "/v3/auth/role/list", ``)
	root.post(200, "/v3/auth/role/get", `{"role":"app"}`)
	root.post(200, "/v3/auth/role/revoke", `{"role":"app","key":<app/>,"range_end":<app0>}`)
	app.post(403, "/v3/kv/range", `{"key":<app/a>}`)
	root.post(200, "/v3/auth/user/changepw", `{"name":"app","password":"other"}`)
	app.post(401, "/v3/kv/range", `{"key":<app/a>}`)
	root.post(200, "/v3/auth/user/revoke", `{"name":"app","role":"app"}`)
	root.post(200, "/v3/auth/role/delete", `{"role":"app"}`)
	root.post(200, "/v3/auth/user/delete", `{"name":"app"}`)
	root.post(200, "/v3/auth/disable", ``)
}
