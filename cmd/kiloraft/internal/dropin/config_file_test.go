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
