package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const sampleTests = `package p

import ("os"; "testing")

func TestPasses(t *testing.T) { t.Log("unseen") }
func TestLong(t *testing.T)   { t.Attr("long", ""); t.SkipNow() }
func TestLacks(t *testing.T)  { t.Skip("it takes root") }
func TestFails(t *testing.T)  { t.Run("inner", func(t *testing.T) { t.Error("wrong value") }) }
func TestExits(t *testing.T)  { println("last words"); os.Exit(3) }
`

func TestReport(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{"go.mod": "module p\ngo 1.27\n", "p_test.go": sampleTests} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	longFile := filepath.Join(t.TempDir(), "long")
	if err := run(&out, []string{"-vet=off", "."}, longFile); err == nil {
		t.Error("failed tests are no error")
	}
	for _, want := range []string{"wrong value", "last words", "skipped 1 long tests", "p TestLacks: p_test.go:7: it takes root", "failed p TestFails/inner", "failed p TestExits"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing", want)
		}
	}
	if strings.Contains(out.String(), "unseen") || t.Failed() {
		t.Errorf("the output is:\n%s", &out)
	}
	if got, err := os.ReadFile(longFile); string(got) != "-run ^(TestLong)$ p\n" {
		t.Errorf("the long tests are selected by %q: %v", got, err)
	}
}
