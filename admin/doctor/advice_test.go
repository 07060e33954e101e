package doctor

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite testdata/advice.txt")

// commandOrFlag matches what an operator would type.
var commandOrFlag = regexp.MustCompile("--[a-z][a-z-]+|`(kiloraft|etcdctl)( [a-z][a-z._-]*)+")

// adviceOf returns the texts that name a command or a flag, for the state as it is and for members of `kiloraft etcd`.
// Each begins with the command that has started the nodes.
func adviceOf(s *clusterState) (lines []string) {
	collect := func(command string) {
		for _, f := range runChecks(s) {
			for _, text := range []string{f.What, f.Doing, f.Todo} {
				if commandOrFlag.MatchString(text) {
					lines = append(lines, command+": "+text)
				}
			}
		}
	}
	gauges := s.now.NodeInfos[0].Gauges
	if s.advice() == &startAdvice && gauges["member_shares_authority"] == 0 {
		collect("start")
	}
	if !s.plaintext && len(s.now.Joining) == 0 { // members always use TLS, and have no --join list
		gauges["member_founds_if_wiped"] += 0
		collect("etcd")
	}
	return lines
}

// checkAdviceFile compares the advice of all cases of TestChecks with a file. This package cannot import the commands,
// so TestDoctorAdvisesOnlyWhatExists in cmd/kiloraft/internal/commands checks that file against them.
func checkAdviceFile(t *testing.T, lines []string) {
	const path = "testdata/advice.txt"
	slices.Sort(lines)
	text := strings.Join(slices.Compact(lines), "\n") + "\n"
	if *update {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if saved, err := os.ReadFile(path); err != nil || string(saved) != text {
		t.Errorf("%s is outdated (%v); run go test -update", path, err)
	}
	for _, typed := range commandsAndFlagsInSource(t) {
		if !strings.Contains(text, typed) {
			t.Errorf("no case of TestChecks causes the advice %q", typed)
		}
	}
}

func commandsAndFlagsInSource(t *testing.T) (found []string) {
	paths, _ := filepath.Glob("*.go") // the pattern is valid
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if literal, ok := node.(*ast.BasicLit); ok {
				found = append(found, commandOrFlag.FindAllString(literal.Value, -1)...)
			}
		}
	}
	return found
}
