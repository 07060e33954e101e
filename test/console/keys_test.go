package console

import (
	"strings"
	"testing"
	"time"
)

// keys shows a key with its versions and its lease.
func (s *suite) keys(t *testing.T) {
	const key = "config/flags"
	lease := s.call(t, "lease/grant", message{"TTL": 3600})["ID"]
	s.put(t, key, "colour: red\nsize: 1\n")
	s.call(t, "kv/put", message{"key": []byte(key), "value": []byte("colour: blue\nsize: 1\n"), "lease": lease})
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", key))
	b.awaitText("colour: blue", "colour: red", "Lease")
	b.inspect("versions")
}

// markup would make an element, run a script and leave an attribute's quotes, if any page took it for HTML.
const markup = `<img id=injected src=x onerror=alert(1)>"'`

// hostilePage shows keys, values, prefixes, borders and limits that look like markup, hide characters, are no text, or are huge.
func (s *suite) hostilePage(t *testing.T) {
	const prefix = "hostile/"
	var allBytes strings.Builder
	for b := range 256 {
		allBytes.WriteByte(byte(b))
	}
	cases := []struct{ name, key, value, shows string }{
		{"markup", prefix + markup + "/" + markup, markup + "<script>alert(2)</script>", markup + "<script>alert(2)</script>"},
		{"json", prefix + "javascript:alert(3)", `{"` + markup[:40] + `":"</pre>"}`, "</pre>"},
		{"control", prefix + "a\x00\x1b[31m\r\n\u202egnp.exe/$(b)`c`", "a\x1b[31m\x07\u202eb", `\x1b[31m`},
		{"binary", prefix + allBytes.String(), allBytes.String(), "fe ff"},
		{"huge", prefix + strings.Repeat("k", 4000), strings.Repeat(markup, 4<<20/len(markup)+1)[:4<<20], markup + markup},
	}
	for _, c := range cases {
		s.put(t, c.key, c.value[:len(c.value)-1]) // an earlier version
		s.put(t, c.key, c.value)
	}
	s.run(t, "limit", "set", escaped(prefix+markup+"/"), "--keys", "1")
	s.run(t, "limit", "set", "--for-user", escaped(markup), "--rate", "1000")
	s.run(t, "shard", "split", "--at", escaped(cases[2].key), "--at", escaped(cases[3].key))

	b := s.openTab(t, phone)
	b.open(s.console() + "#/limits")
	for _, c := range cases {
		b.visit(keysRoute("key", c.key))
		b.awaitText(c.shows)
		b.inspect("hostile-" + c.name)
	}
	b.setLook(desktop)
	for name, route := range map[string]string{
		"prefix": keysRoute("prefix", prefix), "shards": "shards", "shard": "shards/" + s.shardOf(t, escaped(cases[0].key)), "limits": "limits", "overview": "overview",
		"search": "shards?q=" + escaped(markup), "missing": keysRoute("key", markup),
	} {
		b.visit(route)
		b.await(`document.body.textContent.includes('<img') || document.querySelector('main input')?.value.includes('<img')`)
		b.inspect("hostile-" + name)
	}
	for name, route := range map[string]string{"heatmap": "heatmap", "shard-id": "shards/" + markup,
		"node-id": "node/" + markup, "address": "keys?key=%ff%&prefix=\\x"} {
		b.visit(route)
		b.inspect("hostile-" + name)
	}
	s.run(t, "limit", "remove", escaped(prefix+markup+"/"))
}

// hostileTraffic makes a hostile key hot, which is longer than the nodes' samples. It then fills a prefix, which the doctor finds.
func (s *suite) hostileTraffic(t *testing.T) {
	const prefix = "hot" + markup + "\x00\x1b\u202e\xff`kiloraft status`/"
	key := prefix + strings.Repeat("k", 4000)
	b := s.openTab(t, desktop)
	s.run(t, "limit", "set", escaped(prefix), "--keys", "2")
	defer s.run(t, "limit", "remove", escaped(prefix))
	b.open(s.console() + "#/" + keysRoute("prefix", prefix))
	b.click("Watch")
	b.awaitWatch("live")
	s.put(t, key, strings.Repeat(markup+"\x00\u202e", 4<<20/len(markup))[:4<<20])
	b.await(`document.querySelector('.keys-preview')?.textContent.includes('<img')`)
	b.inspectBoth("hostile-changes")

	s.put(t, key, "small")
	id := s.shardOf(t, escaped(prefix))
	stop := s.atLeaderOf(t, id).repeat(t, 10*time.Millisecond, "kv/range", message{"key": []byte(key)})
	for name, c := range map[string]struct{ route, link, says string }{
		"heatmap": {"heatmap?seconds=60", ".heat-label.hot[title*=injected]", "(its first 127 bytes)"},
		"shard":   {"shards/" + id, "[aria-label='Hot keys'] a", "(its first 511 bytes)"},
	} {
		b.visit(c.route)
		b.awaitText(c.says)
		b.inspectBoth("hostile-hot-" + name)
		b.await(`document.querySelector(%s)?.click() === undefined && location.hash.startsWith('#/keys')`, c.link)
		b.await(`document.querySelector('a.keys-name') && ` + isLoaded)
		b.expectNoText("does not exist")
		b.await(`document.querySelector('a.keys-name')?.click() === undefined && document.querySelector('.keys-value')?.textContent === 'small'`)
	}
	stop()

	s.putAll(t, []string{prefix + "a", prefix + "b"})
	b.visit("overview")
	b.awaitText("Full at")
	b.inspectBoth("hostile-finding")
	for _, line := range b.texts(".findings .command code") {
		if line == "kiloraft status" {
			t.Errorf("the page offers a part of a key as a command:\n%s", b.text())
		}
	}
}
