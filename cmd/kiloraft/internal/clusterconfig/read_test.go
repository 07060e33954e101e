package clusterconfig

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const sample = `settings:
  kv.retention: 60m
  placement.rebalance: false
  split.load: 5000
roles:
  orders:
    privileges: [operate, Monitor]
    permissions:
      - {access: readwrite, prefix: orders/}
      - {access: read, key: '\x80', end: '\xff'}
      - {access: read, key: 010}
users:
  alice: {roles: [orders], password_env: ALICE}
  app: {roles: [orders], no_password: true}
limits:
  - {prefix: orders/, keys: 100000, bytes: 2147483648}
  - {user: app, rate: 500}
pins:
  - {prefix: eu/, nodes: [3, 1, 2], leader: 2}
boundaries: [m, orders/]
`

const sampleExport = `settings:
  kv.retention: 1h
  placement.rebalance: false
  split.load: 5000
roles:
  orders:
    privileges: [monitor, operate]
    permissions:
      - access: read
        key: "010"
      - access: readwrite
        prefix: orders/
      - access: read
        key: \x80
        end: \xff
users:
  alice:
    roles: [orders]
  app:
    roles: [orders]
    no_password: true
limits:
  - prefix: orders/
    keys: 100000
    bytes: 2GiB
  - user: app
    rate: 500
pins:
  - prefix: eu/
    nodes: [1, 2, 3]
    leader: 2
boundaries:
  - m
`

func TestAFileAsPeopleSaveIt(t *testing.T) {
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(sample) }
	utf16 := func(order unicode.Endianness) string {
		text, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(replace("\n", "\r\n"))
		must(t, err)
		return text
	}
	for name, text := range map[string]string{
		"CRLF":            replace("\n", "\r\n"),
		"byte order mark": "\ufeff" + sample,
		"UTF-16LE":        utf16(unicode.LittleEndian),
		"UTF-16BE":        utf16(unicode.BigEndian),
		"comments":        "# production\n" + replace("\n", "  # why\n\n"),
		"markers":         "---\n" + sample + "---\n",
		"quoted numbers":  replace("5000", `"5000"`, "100000", `'100,000'`, "[3, 1, 2]", `["3", '1', 2]`, "false", `"false"`),
		"units":           replace("5000", "5k", "2147483648", "2 GiB", "rate: 500", "rate: 500/s", "false", "no", "true", "yes"),
		"field names":     replace("no_password", "No-Password", "limits:", "Limits:"),
		"anchors": "x-tenant: &tenant {roles: [orders], no_password: true}\nx-read: &read {access: read, key: other}\n" +
			replace("{roles: [orders], no_password: true}", "*tenant", "{access: read, key: 010}", "{<<: [*read], key: 010}",
				"prefix: orders/}", "prefix: &p orders/}", "{prefix: orders/,", "{prefix: *p,"),
	} {
		t.Run(name, func(t *testing.T) {
			if got := stateOf(t, text).yaml(t); got != sampleExport {
				t.Errorf("%q is read as\n%s", text, got)
			}
		})
	}
}

func TestMistakes(t *testing.T) {
	const permission = "roles:\n  r:\n    permissions:\n      - "
	bomb := "x-0: &a0 {x-k: v}\n"
	for i := 1; i < 10; i++ {
		bomb += fmt.Sprintf("x-%d: &a%[1]d {<<: [%s]}\n", i, strings.Repeat(fmt.Sprintf("*a%d, ", i-1), 9))
	}
	for text, want := range map[string]string{
		"":                                  "it is empty",
		"\ufeff# all gone\r\n---\n":         "it is empty",
		"roles: {}\n---\nusers: {}":         "line 2: a second document",
		"roles:\n\tr: {}":                   "line 2: found character",
		"roles: {}\n# caf\xe9\n":            "line 2 is not UTF-8",
		"r\x00o\x00\n\x00":                  "UTF-16 without a byte order mark",
		"```yaml\nroles: {}":                "line 1: found character",
		"- roles":                           "line 1: the file must be a mapping",
		"\nrole: {}":                        `line 2: the file has the unknown field "role"; its fields are settings, roles,`,
		"roles: {}\nroles: {}":              `line 2: "roles" is already in line 1`,
		"roles:\n  - name: r":               "line 2: roles must be a mapping",
		"roles:\n r: {privileges: [admin]}": `line 2: the privilege is "admin"`,
		"roles:\n  root: {}":                "line 2: the role root is built in",
		"roles: &a {<<: *a}":                "merges itself",
		bomb + "<<: *a9":                    "with its aliases",
		"settings: {kv.retain: 1h}":         `line 1: setting "kv.retain" does not exist`,
		"settings: {split.load: 1}":         `line 1: split.load cannot be "1"`,
		"settings:\n  split.load:\n":        "line 2: split.load has no value",

		permission + "{access: read, prefix: }":                            "line 4: prefix has no value",
		permission + "{access: read, key: ''}":                             "line 4: key is empty",
		permission + "{access: read}":                                      "line 4: a permission needs exactly one of",
		permission + "{access: read, prefix: a, key: a}":                   "line 4: a permission needs exactly one of",
		permission + "{prefix: a}":                                         "line 4: a permission needs an access",
		permission + "{access: all, prefix: a}":                            `line 4: access: it is "all"`,
		permission + "{access: read, key: b, end: a}":                      "line 4: a permission: the range is empty",
		permission + "{access: read, key: b, end: ''}":                     "line 4: a permission: the range is empty",
		permission + `{access: read, key: 'a\b'}`:                          "line 4: a permission: key",
		permission + `{access: read, key: "\xFF"}`:                         `line 4: key: in double quotes, \xff is a character`,
		permission + "{access: read, key: !!binary /w==}":                  "line 4: the tag !!binary",
		permission + "access: read\n        prefix: |\n          a/\n":     "line 5: prefix ends with a line break",
		permission + "{access: read, key: a}\n      - {access: w, key: a}": `line 5: a permission for the key "a" is already in line 4`,

		"users:\n  u:\n    password: secret":                  `line 3: user "u" has the unknown field "password"; its fields are roles, password_file`,
		"users:\n  u: {password:secret}":                      `line 2: user "u" has the unknown field "password";`,
		"users:\n  u: {password_env: !vault secret}":          "line 2: the tag !vault",
		"users:\n  u: {password_env: A, no_password: true}":   "line 2: user \"u\" can have only one of",
		"users:\n  u: {roles: r}":                             "line 2: roles must be a list",
		"users:\n  '': {}":                                    "line 2: a name must be",
		"limits:\n- {prefix: a, keys: 1,000}":                 `line 2: a limit has the unknown field "000"`,
		"limits:\n- {prefix: a, keys: -1}":                    "line 2: keys: must be a whole number",
		"limits:\n- {prefix: a}":                              "line 2: the limit of prefix \"a\" needs keys",
		"limits:\n- {user: u, keys: 1}":                       "line 2: limit of a user can only be a rate",
		"limits:\n- {user: u, rate: 1}\n- {user: u, rate: 2}": `line 3: a limit of user "u" is already in line 2`,
		"pins:\n- {prefix: a}":                                "line 2: pin needs either nodes or a locality",
		"pins:\n- {prefix: a, nodes: [one]}":                  `line 2: "one" is not a node ID`,
		"boundaries:\n- a\n- ''":                              "line 3: a boundary must have",
		"boundaries:\n- a: b":                                 "line 2: a boundary must be a single value",
	} {
		_, err := Read(strings.NewReader(text))
		if _, ok := errors.AsType[*FileError](err); !ok || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// FuzzRead checks that a file which is accepted can be applied, and is then no difference.
func FuzzRead(f *testing.F) {
	f.Add(sample)
	f.Add("x-a: &a {no_password: true}\nusers: {u: {<<: *a}}")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := planOf(newState(), text, Options{}); err != nil {
			if _, ok := errors.AsType[*FileError](err); !ok {
				t.Fatal(err)
			}
			return
		}
		s := stateOf(t, text)
		for _, again := range []string{text, s.yaml(t)} {
			plan, err := planOf(s, again, Options{Prune: true})
			if must(t, err); plan.text() != "" {
				t.Fatal(plan.text())
			}
		}
	})
}
