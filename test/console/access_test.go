package console

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// otherSites uses the browser from a page of another origin, and under a name that the node does not advertise.
func (s *suite) otherSites(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<!doctype html><link rel="icon" href="data:,"><title>Another site</title>`)
	}))
	defer site.Close()
	node, renamed := "http://"+s.Nodes[0].Address, strings.Replace(s.Nodes[0].Address, "127.0.0.1", otherName, 1)
	b := s.openTab(t, desktop, site.Listener.Addr().String(), renamed)
	b.tolerate(`status of 403|blocked by CORS policy|net::ERR_(FAILED|BLOCKED_BY_RESPONSE)|frame-ancestors 'none'|ERR_BLOCKED_BY_ORB`)
	const put = `{"key":"Y3Jvc3Mtc2l0ZQ=="}`

	run(b, chromedp.Navigate(site.URL))
	evaluate[string](b, `fetch(%s, {method: 'POST', mode: 'no-cors', body: %s}).then(String, String)`, node+"/v3/kv/put", put)
	for _, name := range []string{"Status", "WhoAmI", "Doctor"} {
		if answer := evaluate[string](b, `fetch(%s, {method: 'POST'}).then((r) => r.text(), () => '')`, node+"/console/api/"+name); answer != "" {
			t.Errorf("another site reads %s: %.200s", name, answer)
		}
	}
	evaluate[bool](b, `new Promise((loaded) => document.body.append(Object.assign(document.createElement('iframe'), {src: %s, onload: () => loaded(true)})))`, s.console())
	if evaluate[int](b, `frames.length`) != 1 || b.hasRequested(s.console()+"main.js") {
		t.Error("another site shows the console in a frame")
	}

	run(b, chromedp.Navigate("http://"+renamed+"/console/"))
	b.awaitText("is not one that this node advertises")
	b.tolerate(`status of 404.*favicon`)
	run(b, chromedp.Navigate("http://"+renamed+"/version")) // a page of that origin, as the name's owner could have served before
	for path, request := range map[string]string{"/v3/kv/put": put, "/console/api/Status": ""} {
		if code := evaluate[int](b, `fetch(%s, {method: 'POST', body: %s}).then((r) => r.status)`, path, request); code != http.StatusForbidden {
			t.Errorf("%s under another name: %d", path, code)
		}
	}
	if found := s.call(t, "kv/range", message{"key": []byte("cross-site")}); found["kvs"] != nil {
		t.Errorf("another site has written %v", found)
	}
}

// logIn fills in the form.
func (b *tab) logIn(user, password string) {
	b.t.Helper()
	b.await(`document.querySelector('.login button.primary:enabled')`)
	evaluate[string](b, `document.querySelector('input[name=user]').value = %s`, user)
	evaluate[bool](b, `(field => (field.value = '', field.focus(), true))(document.querySelector('input[name=password]'))`)
	run(b, chromedp.KeyEvent(password+kb.Enter))
}

// browseOnePrefix uses the tree, the versions and the changes in the tab of a user whose role may read users/. Root makes the calls.
func (c *cluster) browseOnePrefix(t *testing.T, b *tab, role string) {
	const key = "users/-new"
	b.awaitText("1,000") // the tree begins at the prefix, with its size
	b.click("Watch")
	b.awaitWatch("live")
	c.put(t, key, "one")
	c.call(t, "kv/deleterange", message{"key": []byte(key)})
	c.put(t, "users0", "beyond the prefix")
	c.put(t, key, "two")
	c.put(t, key, "three")
	b.expectTexts(changedKeys, "-new", "-new", "-new", "-new")
	b.click("-new")
	b.expectTexts(".keys-versions .badge", "updated", "created", "deleted", "created")
	b.expectTexts(".keys-diff > *", "two", "three")

	b.click("All keys")
	b.awaitText("The tree shows only the keys that you have permission to read")
	b.expectTexts(".keys-tree > * > ul > li > .keys-row .key", "users/")
	b.awaitText("00007") // the only prefix opens by itself
	b.inspectBoth("user-all-keys")

	// Rights come and go while the page is open.
	b.tolerate(`status of 403|` + unanswered)
	grant := func(start, end string) {
		c.call(t, "auth/role/grant", message{"name": role, "perm": message{"permType": "READ", "key": []byte(start), "range_end": []byte(end)}})
	}
	revoke := func(start, end string) {
		c.call(t, "auth/role/revoke", message{"role": role, "key": []byte(start), "range_end": []byte(end)})
	}
	grant("carts/00010", "carts/00012")
	b.awaitText("the keys from carts/00010 up to but excluding carts/00012")
	b.click("carts/")
	b.expectTexts(".keys-tree a.keys-name", "00010", "00011")
	b.visit(keysRoute("prefix", "users/"))
	b.click("Watch")
	b.awaitWatch("live")
	revoke("carts/00010", "carts/00012")
	revoke("users/", "users0")
	c.put(t, key, "after the revocation")
	b.awaitText("You do not have permission to read any keys")
	b.expectNoText("after the revocation")
	grant("users/", "users0")
	b.awaitText("00007")
}

// goBack presses the browser's Back button, and waits until the page has handled that.
func (b *tab) goBack() {
	evaluate[bool](b, `window.wentBack = false, addEventListener('hashchange', () => (window.wentBack = true), { once: true }),
		history.back(), true`)
	b.await(`window.wentBack`)
}

// expectNoTraceOf fails if the address, the title or the heading has one of the texts.
func (b *tab) expectNoTraceOf(texts ...string) {
	b.t.Helper()
	shown := evaluate[string](b, `[location.hash, document.title, document.querySelector('h1')?.textContent].join(' ')`)
	for _, text := range texts {
		if strings.Contains(shown, text) {
			b.t.Errorf("the last user's %q is still shown: %s", text, shown)
		}
	}
}

// users logs in on the port for etcd's clients.
func (s *suite) users(t *testing.T) {
	address := "http://" + s.Nodes[0].etcd
	b := s.openTab(t, desktop)
	b.open(address)
	b.awaitText("--allow-anonymous")
	b.inspect("closed-port")

	const reader = markup // the name of a user
	for _, user := range []string{"root", reader} {
		s.call(t, "auth/user/add", message{"name": user, "password": "secret"})
		s.call(t, "auth/role/add", message{"name": user})
		s.call(t, "auth/user/grant", message{"user": user, "role": user})
	}
	s.call(t, "auth/role/grant", message{"name": reader, "perm": message{"permType": "READ", "key": []byte("users/"), "range_end": []byte("users0")}})
	s.call(t, "auth/enable", message{})
	b.await(`document.querySelector('input[name=password]')`)
	b.expectNames("login")
	b.inspect("login")

	b.tolerate(`status of 400.*/v3/auth/authenticate`)
	b.logIn(reader, "wrong")
	b.awaitText("Incorrect user name or password")
	b.logIn(reader, "secret")
	b.awaitText("users/", "<img")
	b.await(isLoaded)
	b.inspectBoth("user")
	s.as(t, "root", "secret").browseOnePrefix(t, b, reader)
	b.visit(keysRoute("key", "users/00007"))
	b.awaitText(`"id": "users/00007"`)
	for _, route := range []string{"overview", "heatmap", "callers", "shards/2", "limits", "operations", "events", "node/1"} {
		b.visit(route)
		b.awaitText("Only users with the root role")
	}
	b.inspect("no-right")
	b.tolerate(`status of 403`)
	for _, route := range []string{keysRoute("key", "catalog/00007"), keysRoute("prefix", "catalog/")} {
		if b.visit(route); strings.Contains(b.text(), "notes") || strings.Contains(b.text(), "00008") {
			t.Errorf("a user sees another's keys:\n%s", b.text())
		}
	}
	b.inspect("no-right-to-keys")
	if kept := evaluate[string](b, `document.cookie + Object.keys(localStorage) + Object.keys(sessionStorage)`); kept != "" {
		t.Errorf("the browser keeps %s", kept)
	}

	b.visit(keysRoute("key", "users/00007"))
	b.visit(keysRoute("key", "users/00008"))
	b.click("Log out")
	b.expectNoTraceOf("0000")
	b.goBack()
	b.expectNoTraceOf("0000")
	b.logIn("root", "secret")
	b.await(`document.querySelector('#navigation a[href="#/overview"]')`)
	b.goBack()
	b.expectNoTraceOf("00007", "catalog")
	b.visit("overview")
	b.awaitText(s.Nodes[2].Address)
	if !testing.Short() {
		s.loginOutlastsALostMajority(t, b)
	}

	b.tolerate(`status of 401|` + unanswered) // calls that are under way end with Unavailable
	s.run(t, "user", "passwd", "root", "--user", "root:secret", "--new-user-password", "other")
	b.awaitText("Log in again")
	if strings.Contains(b.text(), s.Nodes[2].Address) {
		t.Errorf("the figures outlast the login:\n%s", b.text())
	}
}
