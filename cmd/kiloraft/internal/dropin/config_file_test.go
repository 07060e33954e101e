package dropin

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestTheFileIsBounded(t *testing.T) {
	t.Chdir(t.TempDir())
	merges := "a0: &a0 {name: a}\n"
	for i := range 60 {
		merges += fmt.Sprintf("a%d: &a%[1]d {<<: *a%d, <<: *a%[2]d}\n", i+1, i)
	}
	aliases := "a: &a " + strings.Repeat("x", 500_000) + "\nname: [" + strings.Repeat("*a,", 100) + "]"
	err := errors.Join(os.WriteFile("large", nil, 0o600), os.Truncate("large", 2<<30),
		os.WriteFile("merges", []byte(merges+"peer-transport-security: *a60"), 0o600),
		os.WriteFile("aliases", []byte(aliases), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"large": "than 1 MiB", "merges": "2000 keys", "aliases": "than 1 MiB"} {
		if _, err := Parse([]string{"--config-file", file}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", file, err, want)
		}
	}
}

func TestTheFileMeansWhatItDoesToEtcd(t *testing.T) {
	for _, c := range [][2]string{
		{"max-request-bytes: 1.048576e+07", "max-request-bytes:10485760"},
		{"watch-progress-notify-interval: 5000000000", "watch-progress-notify-interval:5s"},
		{"auth-token: ''", "auth-token:"},
		{"auth-token:", ""},
		{"peer-transport-security: {data-dir: a}", ""},
		{"client-transport-security: {client-cert-auth: true}\nclient-cert-auth: false", "client-cert-auth:true"},
		{"a: &a {name: a}\nb: &b {name: b}\n<<: [*a, *b]", "name:a"},
	} {
		f := &Flags{known: byName(), given: map[string]string{}}
		if err := f.parseFile([]byte(c[0])); err != nil || fmt.Sprint(f.given) != "map["+c[1]+"]" {
			t.Errorf("%s: got %v, %v", c[0], f.given, err)
		}
	}
}
