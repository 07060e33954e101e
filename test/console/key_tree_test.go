package console

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// keyBrowser tests what the page of keys promises beyond showing a key.
func (s *suite) keyBrowser(t *testing.T) {
	t.Run("Tree", s.treeListsEachEntryOnce)
	t.Run("Versions", s.versionsSpanDeletes)
	t.Run("Changes", s.changesMissNothingSilently)
	t.Run("Commands", s.commandsNameTheKey)
}

func (s *suite) putAll(t *testing.T, keys []string) {
	var puts []message
	for _, key := range keys {
		puts = append(puts, message{"request_put": message{"key": []byte(key), "value": []byte("v")}})
	}
	s.call(t, "kv/txn", message{"success": puts})
}

// texts returns the texts of the elements that a selector finds.
func (b *tab) texts(selector string) []string {
	b.t.Helper()
	return evaluate[[]string](b, `[...document.querySelectorAll(%s)].map((e) => e.textContent)`, selector)
}

func (b *tab) expectTexts(selector string, want ...string) {
	b.t.Helper()
	b.await(`document.querySelectorAll(%s).length >= %s`, selector, len(want))
	if got := b.texts(selector); !slices.Equal(got, want) {
		b.t.Errorf("%s has %q, want %q", selector, got, want)
	}
}

func (s *suite) treeListsEachEntryOnce(t *testing.T) {
	var keys, names []string
	for i := range 70 {
		keys = append(keys, fmt.Sprintf("tree/k%02d", i), fmt.Sprintf("tree/k20/%d", i)) // the child is larger than a page
		if names = append(names, fmt.Sprintf("k%02d", i)); i == 20 {
			names = append(names, "k20/")
		}
	}
	s.putAll(t, append(keys, "tree/\xff/\xff"))
	names = append(names, `\xff/`)
	const rows = ".keys-tree .keys-name .key"
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "tree/"))
	b.expectTexts(rows, names[:50]...)
	b.awaitText("70 keys", "141")
	b.click("Next")
	b.awaitText("First")
	b.expectTexts(rows, names[50:]...)

	b.visit(keysRoute("key", "tree/k68")) // beyond the first page
	b.await(`document.querySelector('.keys-name[aria-current=true]')`)
	b.expectTexts(rows, "k68", "k69", `\xff/`)
}

func (s *suite) versionsSpanDeletes(t *testing.T) {
	const key = "versions/key"
	s.put(t, key, "first life")
	s.call(t, "kv/deleterange", message{"key": []byte(key)})
	s.put(t, key, `{"id":12345678901234567890,"state":"old"}`)
	s.put(t, key, `{"id":12345678901234567890,"state":"new"}`)
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", key))
	b.expectTexts(".keys-versions .badge", "updated", "created", "deleted", "created")
	b.expectTexts(".keys-diff mark", "old", "new")
	b.awaitText(`"id": 12345678901234567890`)

	large := strings.Repeat("a", 1<<20)
	s.put(t, "versions/large", large+"x")
	s.put(t, "versions/large", large+"y")
	b.visit(keysRoute("key", "versions/large"))
	b.expectTexts(".keys-diff mark", "x", "y")
	b.awaitText("These are the first 64.0 KiB")
}

func (s *suite) changesMissNothingSilently(t *testing.T) {
	const rows = ".keys-tail td .key"
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("prefix", "changes/"))
	b.click("Watch")
	b.await(`document.querySelector('.keys-status').dataset.state === 'live'`)
	s.put(t, "changes/a", "1")
	b.expectTexts(rows, "a")
	b.click("Pause")
	s.put(t, "changes/b", "1")
	b.click("Resume")
	b.expectTexts(rows, "b", "a")

	var flood []string
	for i := range 900 {
		flood = append(flood, fmt.Sprint("changes/flood/", i))
	}
	s.putAll(t, flood)
	b.awaitText("are left out")
	s.put(t, "changes/c", "1")
	b.await(`document.querySelector(%s).textContent === 'c'`, rows)
	if count := len(b.texts(".keys-tail tbody tr")); count != 200 {
		t.Errorf("the list has %d rows, want 200", count)
	}
}

// commandsNameTheKey gives the page's command for a key with every byte to a shell.
func (s *suite) commandsNameTheKey(t *testing.T) {
	key := []byte("-$(false) `false` 'é\u202e")
	for b := range 256 {
		key = append(key, byte(b))
	}
	s.put(t, string(key), "found")
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/" + keysRoute("key", string(key)))
	b.awaitText("Read the whole value")
	lines := b.texts(".keys-detail .card:last-child .command code")
	out, err := exec.Command("sh", "-c", `kiloraft() { printf '%s\n' "$@"; }; `+lines[0]).Output()
	if err != nil {
		t.Fatalf("%s: %v", lines[0], err)
	}
	if got := s.run(t, strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")...); got != "found" {
		t.Errorf("%s prints %q", lines[0], got)
	}
}
