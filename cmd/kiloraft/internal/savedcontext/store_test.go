package savedcontext

import (
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/internal/words"
)

// A name appears in a path, and in commands that errors offer.
func FuzzParseName(f *testing.F) {
	for _, text := range []string{"prod", " eu-1.prod\r\n", "../x", "a/b", "-x", "$(x)", "测试"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name, err := ParseName(text)
		if err != nil {
			return
		}
		quoted := words.ShellQuote(name)
		if filepath.Dir(Store("/c").path(name)) != "/c" || name[0] == '-' || (quoted != name && quoted != "'"+name+"'") {
			t.Errorf("accepted %q", name)
		}
	})
}
