package console

// The console's modules repeat some rules of the command line. These tests run both, and compare.

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func (s *suite) modules(t *testing.T) {
	for name, test := range map[string]func(*tab){
		"KeysAreWrittenAndReadAlike": keysAreWrittenAndReadAlike,
		"NumbersAreWrittenAlike":     numbersAreWrittenAlike,
		"AShellReadsCommands":        aShellReadsCommands,
		"OnlyCommandsAreOffered":     onlyCommandsAreOffered,
		"UpdateKeepsTheFocus":        updateKeepsTheFocus,
		"PollMarksOldFigures":        pollMarksOldFigures,
	} {
		t.Run(name, func(t *testing.T) {
			b := s.openTab(t, desktop)
			b.open(s.console() + "#/none")
			test(b)
		})
	}
}

// withModules returns what the body of an async function returns. The exports of the shared modules are in its variable m.
func withModules[T any](b *tab, body string, args ...any) T {
	b.t.Helper()
	return evaluate[T](b, `(async () => {
		const names = ['advice', 'api', 'bytes', 'command', 'dom', 'format', 'poll'];
		const m = Object.assign({}, ...await Promise.all(names.map((name) => import('./' + name + '.js'))));
		`+body+`})()`, args...)
}

// awkwardKeys returns every byte, characters that are hard to see or to quote, broken UTF-8, and mixtures of these.
func awkwardKeys() (keys [][]byte) {
	pieces := []string{"a", "é", "世", "😀", "e\u0301", "\u00a0", "\u00ad", "\u034f", "\u200b", "\u202e", "\u2028", "\u2800", "\u3164", "\ue000",
		"\ufe0f", "\ufeff", "\ufffd", "\U000e0041", "\U0010ffff", "\xc0\x80", "\xe0\x80\x80", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\xe4\xb8",
		`\`, `\x41`, "'", `"`, " ", "$HOME", "`echo`", "$(echo)", "--help", "*", "~", "!", "#", "=a", "{a,b}"}
	for _, piece := range pieces {
		keys = append(keys, []byte(piece))
	}
	for b := range 256 {
		keys = append(keys, []byte{byte(b)})
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var key []byte
		for range 2 + random.IntN(5) {
			key = append(key, pieces[random.IntN(len(pieces))]...)
		}
		keys = append(keys, key)
	}
	return keys
}

func keysAreWrittenAndReadAlike(b *tab) {
	keys := awkwardKeys()
	got := withModules[[]struct {
		Text   string `json:"text"`
		Short  string `json:"short"`
		Parsed []byte `json:"parsed"`
	}](b, `return %s.map(m.fromBase64).map((key) =>
		({ text: m.formatKey(key), short: m.formatKey(key, 5), parsed: m.toBase64(m.parseKey(m.formatKey(key))) }))`, keys)
	for i, key := range keys {
		if g := got[i]; g.Text != shard.FormatUserKey(key) || g.Short != shard.AbbreviateUserKey(key, 5) || !slices.Equal(g.Parsed, key) {
			b.t.Errorf("%q is written %q and %q, and read as %q", key, g.Text, g.Short, g.Parsed)
		}
	}
	for _, text := range []string{``, `\`, `a\`, `\\\`, `\n`, `\x`, `\x4`, `\xg0`, `\X41`, `\xFF`, `\\x41`, "a\nb"} {
		key, err := shard.ParseUserKey(text)
		want := fmt.Sprintf("%x", key)
		if err != nil {
			want = "refused"
		}
		if got := withModules[string](b, `try { return m.toHex(m.parseKey(%s)); } catch { return 'refused'; }`, text); got != want {
			b.t.Errorf("%q is read as %s, want %s", text, got, want)
		}
	}
}

func numbersAreWrittenAlike(b *tab) {
	want := map[string]string{
		`m.count('18446744073709551615')`: words.Count(uint64(1<<64 - 1)),
		`m.plural(undefined, 'key')`:      "0 keys",
		`m.plural('1', 'key')`:            "1 key",
		`m.compact(999.6)`:                "1k",
		`m.compact('2604113')`:            "2.6M",
		`m.compact(0.001)`:                "<0.01",
		`m.percent(0.999)`:                "99 %",
		`m.percent(0.29)`:                 "29 %",
		`m.latency(0.00041)`:              "410 µs",
		`m.latency(0.0009999)`:            "1 ms",
		`m.latency(1.234)`:                "1.23 s",
	}
	for _, n := range []uint64{0, 1023, 1024, 102_348, 102_349, 1<<20 - 1, 3 << 29, 1<<64 - 1} {
		want[fmt.Sprintf(`m.size('%d')`, n)] = words.Size(n)
	}
	for _, seconds := range []float64{0, 59.4, 59.6, 130, 3600, 86_399, 273_600} {
		want[fmt.Sprintf(`m.elapsed(%v)`, seconds)] = words.Elapsed(seconds)
	}
	for expression, text := range want {
		if got := withModules[string](b, "return "+expression); got != text {
			b.t.Errorf("%s is %q, want %q", expression, got, text)
		}
	}
}

// aShellReadsCommands lets a shell run the commands with a function in place of the binary, which prints its arguments.
func aShellReadsCommands(b *tab) {
	keys := awkwardKeys()
	shell := exec.Command("sh")
	shell.Dir = b.t.TempDir()
	shell.Stdin = strings.NewReader(`kiloraft() { printf '%s\n' "$@"; }` + "\n" +
		withModules[string](b, `return %s.map((key) => m.commandLine(m.fromBase64(key))).join('\n')`, keys))
	output, err := shell.CombinedOutput()
	arguments := strings.Split(strings.TrimSuffix(string(output), "\n"), "\n")
	if err != nil || len(arguments) != len(keys) {
		b.t.Fatalf("%d arguments for %d keys: %v", len(arguments), len(keys), err)
	}
	for i, argument := range arguments {
		if key, err := shard.ParseUserKey(argument); err != nil || !slices.Equal(key, keys[i]) || strings.HasPrefix(argument, "-") {
			b.t.Errorf("the key %q arrives as %q", keys[i], argument)
		}
	}
}

func onlyCommandsAreOffered(b *tab) {
	for message, want := range map[string][]string{
		"run `kiloraft ops list`, then `kiloraft ops cancel 4` or `kiloraft ops list`": {"kiloraft ops list", "kiloraft ops cancel 4"},
		"`kiloraft limit set 'a`b'\\''; c/' --keys 5` raises it":                       {"kiloraft limit set 'a`b'\\''; c/' --keys 5"},
		"the key \"`kiloraft status; echo`\" is blocked":                               nil,
		"the key \"`kiloraft $(echo)`\" is blocked":                                    nil,
		"run `kiloraft limit set …` or `kiloraft settings set a VALUE`":                nil,
		"run `kiloraft shard transfer-leader 2 --to NODE`":                             nil,
		"the key \"`echo`\" is blocked":                                                nil,
	} {
		if got := withModules[[]string](b, `return m.commandsIn(%s)`, message); !slices.Equal(got, want) {
			b.t.Errorf("%s: offers %q, want %q", message, got, want)
		}
	}
}

func updateKeepsTheFocus(b *tab) {
	got := withModules[string](b, `
		const parent = document.querySelector('main').appendChild(m.h('div'));
		const clicks = [];
		const view = (n, ...more) => [m.h('button', { title: n === 1 && 'old', style: { width: n + 'em' }, onclick: () => clicks.push(n) }, '<b>', n), more];
		m.update(parent, view(1, m.h('p'), m.h('p')));
		parent.firstChild.focus();
		m.update(parent, view(2, 'text'));
		document.activeElement.click();
		return parent.innerHTML + ' ' + clicks;`)
	if want := `<button style="width: 2em;">&lt;b&gt;2</button>text 2`; got != want {
		b.t.Errorf("got %s, want %s", got, want)
	}
}

// pollMarksOldFigures answers each call of a poll by hand.
func pollMarksOldFigures(b *tab) {
	got := withModules[[]string](b, `
		const [content, follower, calls, ended] = [m.h('p'), m.h('p'), [], new AbortController()];
		const region = document.querySelector('main').appendChild(m.h('div', content));
		const load = () => new Promise((resolve, reject) => calls.push({ resolve, reject }));
		const poll = m.poll({ signal: ended.signal, region, followers: [follower], every: 3600e3, patience: 100, load, render: (n) => m.update(content, n) });
		const steps = [];
		const step = async (name, action, milliseconds = 0) => {
			action();
			await new Promise((resolve) => setTimeout(resolve, milliseconds));
			const marks = [region.ariaBusy && 'busy', region.className, follower.className, region.textContent.replace(/\d\d:\d\d:\d\d/, 'T')];
			steps.push(name + ': ' + calls.length + ' ' + marks.filter(Boolean).join(' '));
		};
		const setHidden = (value) => {
			Object.defineProperty(document, 'hidden', { value, configurable: true });
			document.dispatchEvent(new Event('visibilitychange'));
		};
		await step('at first', () => {});
		await step('answered', () => calls[0].resolve('one'));
		await step('failed', () => (poll.refresh(), calls[1].reject(new m.APIError(14, 'no leader'))));
		await step('overtaken', () => (poll.refresh(), poll.refresh(), calls[3].resolve('two'), calls[2].resolve('late')));
		await step('overdue', poll.refresh, 150);
		await step('answered late', () => calls[4].resolve('three'));
		await step('hidden', () => (setHidden(true), poll.refresh()));
		await step('shown', () => (setHidden(false), calls[5].resolve('four')));
		await step('left', () => (poll.refresh(), ended.abort(), calls[6].resolve('late'), poll.refresh()), 150);
		await step('opened hidden', () => (setHidden(true), m.poll({ signal: new AbortController().signal, every: 1, load, render() {} }),
			calls[7].reject(new m.APIError(14, 'no leader'))), 150);
		return steps;`)
	want := []string{
		"at first: 1 busy",
		"answered: 1 one",
		"failed: 2 stale stale-follower Stale data from T: no leader.one",
		"overtaken: 4 two",
		"overdue: 5 stale stale-follower Stale data from T: waiting for the node.two",
		"answered late: 5 three",
		"hidden: 5 three",
		"shown: 6 four",
		"left: 7 four",
		"opened hidden: 8 four",
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
