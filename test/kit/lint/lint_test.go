package lint

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestModule runs every rule on the whole module.
func TestModule(t *testing.T) {
	cputest.Long(t)
	const root = "../../.."
	m, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Packages) < 3 {
		t.Fatalf("only %d packages were loaded", len(m.Packages))
	}
	for name, found := range map[string][]Finding{
		"Imports": Imports(m), "Steps": Steps(m), "StaleAdapters": StaleAdapters(m), "MapOrder": MapOrder(m),
		"Layout": Layout(m, LinesMax), "SkippedTests": SkippedTests(m), "FuzzTests": FuzzTests(m), "Versions": Versions(m),
	} {
		t.Run(name, func(t *testing.T) {
			for _, f := range found {
				t.Error(f)
			}
		})
	}
}
