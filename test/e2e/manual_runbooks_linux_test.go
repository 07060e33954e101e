package e2e

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const runbooksDir = "docs/runbooks"

// runbookCase is a situation in which an operator follows a runbook.
type runbookCase struct {
	page, name string
	localities []string // of the nodes; nil: three zones
	// before brings the situation about. It returns pairs of a text on the page, and what the operator types in its place.
	before func(o *operator) []string
	// after has commands that check what the page cannot, for example because its reader lacks the credentials.
	after []string
}

var runbookCases = []runbookCase{
	{page: "patch-machines", after: []string{"kiloraft node drain 2"}},
	{page: "replace-a-node", name: "that-runs", after: afterReplacing, before: func(o *operator) []string {
		o.addMachine("n4.example.org")
		o.do("kiloraft kv put hello world")
		return nil
	}},
	{page: "replace-a-node", name: "that-has-failed", after: afterReplacing, before: func(o *operator) []string {
		o.addMachine("n4.example.org")
		o.do("kiloraft kv put hello world")
		o.nodes[o.translate("n3.example.org")].Kill()
		return nil
	}},
	{
		page: "give-a-tenant-a-region",
		localities: []string{"region=us,zone=a", "region=asia,zone=a",
			"region=eu,zone=a", "region=eu,zone=b", "region=eu,zone=c", "region=eu,zone=a"},
		before: func(o *operator) []string {
			o.do(enableAuthentication...)
			return nil
		},
		after: []string{`kiloraft shard list --prefix acme/ | grep -E ' [3-6], [3-6], [3-6] '`},
	},
	{
		page: "replace-the-ca",
		before: func(o *operator) []string {
			o.do("cp -r certs/ops stolen")
			return nil
		},
		after: []string{
			"cp both.crt stolen/ca.crt",
			"kiloraft kv put hello world --certs-dir stolen # fails",
			"kiloraft kv put hello world",
		},
	},
	{
		page: "remove-an-admin",
		before: func(o *operator) []string {
			o.do(enableAuthentication...)
			o.do("kiloraft user add bob:secret", "kiloraft user grant-role bob root",
				"kiloraft cert create-client bob --admin --ca-dir certs/ca --certs-dir certs/bob",
				"kiloraft kv put hello world --certs-dir certs/bob",
				"kiloraft kv put hello world --user bob:secret")
			return nil
		},
		after: []string{
			"kiloraft kv get hello --certs-dir certs/bob # fails: it is revoked",
			"kiloraft kv get hello --user bob:secret # fails: the user is gone",
			"kiloraft kv get hello --user root --password-file new-password # world",
		},
	},
	{page: "undo-a-delete", before: deleteOrders},
}

var (
	enableAuthentication = []string{
		"echo first-password >old-password", "kiloraft user add root --new-user-password-file old-password",
		"kiloraft user grant-role root root", "kiloraft auth enable",
	}
	afterReplacing = []string{"kiloraft kv get hello --endpoints n4.example.org:7400 # world"}
)

// deleteOrders deletes three keys beside a backup, and writes one of them again.
func deleteOrders(o *operator) []string {
	log := o.startTerminal(o.translate("kiloraft backup run --to backups --certs-dir certs/ops" +
		" --endpoints " + firstNodes))
	awaitBackup := func(args string) {
		o.await("the backup", log, func() bool { return o.run("kiloraft "+args+" --from backups").Code == 0 })
	}
	awaitBackup("backup list")
	o.do("kiloraft kv put orders/1 tea", "kiloraft kv put orders/2 milk", "kiloraft kv put orders/3 bread")
	var deleted int
	if _, err := fmt.Sscanf(o.run("kiloraft kv del-range --prefix orders/").Stdout, "deleted 3 keys, at revision %d", &deleted); err != nil {
		o.t.Fatal(err)
	}
	o.do("kiloraft kv put orders/2 cream")
	revision := fmt.Sprint("--revision ", deleted-1)
	awaitBackup("restore --dry-run --prefix orders/ " + revision)
	return []string{"/mnt/backups/production-1", "backups", "--revision 5119", revision}
}

// TestManualRunbooks follows each runbook on a cluster with TLS whose nodes run the command of the systemd unit. It is
// stricter than TestManual about what a command prints; see transcript.
func TestManualRunbooks(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	untested := map[string]bool{}
	for _, p := range readPages(t) {
		if path.Dir(p.path) == runbooksDir {
			untested[p.path] = true
		}
	}
	for i, c := range runbookCases {
		file := path.Join(runbooksDir, c.page+".md")
		delete(untested, file)
		t.Run(strings.TrimSuffix(c.page+"-"+c.name, "-"), func(t *testing.T) {
			t.Parallel()
			o := newOperator(t, fmt.Sprintf("127.78.%d.1", i))
			if c.localities == nil {
				c.localities = []string{"zone=a", "zone=b", "zone=c"}
			}
			o.startCluster(c.localities...)
			text := readFile(t, path.Join(moduleRoot, file))
			if c.before != nil {
				text = strings.NewReplacer(c.before(o)...).Replace(text)
			}
			for _, command := range (page{file, text}).commands() {
				o.follow(command)
			}
			o.do(c.after...)
		})
	}
	for file := range untested {
		t.Errorf("runbookCases lacks %s", file)
	}
}

// follow types a command of a runbook, and ends the test unless it prints what the page shows. If its comment begins with
// "repeat until", it has a minute to do so.
func (o *operator) follow(command string) {
	o.t.Helper()
	text, shown, _ := strings.Cut(command, "\n")
	if strings.HasSuffix(text, "<<'END'") {
		o.check(text, "", o.run(o.translate(command)+"\n"))
		return
	}
	want, repeats := transcript(o.translate(shown)), strings.Contains(text, "# repeat until")
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		out := o.typeCommand(text)
		if o.t.Failed() {
			o.t.FailNow()
		}
		if shown == "" || want.MatchString(squeeze(out.Stderr+out.Stdout)) {
			return
		}
		if !repeats || time.Now().After(deadline) {
			o.t.Fatalf("%s: it prints\n%s%sbut the page shows\n%s", text, out.Stderr, out.Stdout, shown)
		}
	}
}

// squeeze removes empty lines and the padding of columns. Each line ends with a newline.
func squeeze(text string) (squeezed string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 {
			squeezed += strings.Join(words, " ") + "\n"
		}
	}
	return squeezed
}

// varying has the values that differ from run to run: IDs, times, sizes and durations, and numbers of four or more
// digits, such as revisions.
var varying = regexp.MustCompile(`\b(?:([0-9a-f]{8})|(\d{4}-[\d:.TZ-]+(?: [\d:]+ UTC)?)|(\d[\d.]*(?:[smhd]| \w*B))|(\d{4,}))\b`)

// patternsOfVarying has a pattern for each group of varying.
var patternsOfVarying = []string{`[0-9a-f]{8}`, `\d{4}-[\d:.TZ-]+(?: [\d:]+ UTC)?`, `\d[\w.]*(?: \w*B)?`, `\d+`}

// transcript returns the pattern of the output that a runbook shows. The lines must come in that order, and small numbers
// such as "3 of 3" must be equal. A … stands for any text within its line. Other lines may be printed only if some line
// consists of a … alone.
func transcript(shown string) *regexp.Regexp {
	shown = squeeze(shown)
	others := ""
	if strings.Contains("\n"+shown, "\n…\n") {
		others = `(?:.*\n)*`
	}
	pattern := "^" + others
	for line := range strings.Lines(shown) {
		if line == "…\n" {
			continue
		}
		end := 0
		for _, m := range varying.FindAllStringSubmatchIndex(line, -1) {
			for group, value := range patternsOfVarying {
				if m[2+2*group] >= 0 {
					pattern += regexp.QuoteMeta(line[end:m[0]]) + value
				}
			}
			end = m[1]
		}
		pattern += regexp.QuoteMeta(line[end:]) + others
	}
	return regexp.MustCompile(strings.NewReplacer(" …", ".*", "…", ".*").Replace(pattern) + "$")
}

func TestTranscript(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		matches        bool
	}{
		{"3 of 3  live", "3 of 3 live", true},
		{"3 of 3", "2 of 3", false},
		{"revision 5119 (2027-03-01T14:05:29.976Z, 4m ago), 36 B", "revision 7 (2031-01-10T01:00:00Z, 1m5s ago), 1.2 KiB", true},
		{"trusts 40928b8d", "trusts 00c0ffee", true},
		{"trusts 40928b8d", "trusts 00c0ffee,40928b8d", false},
		{"root", "bob\nroot", false},
		{"…\na\nb …", "x\na\ny\nb c\nz", true},
		{"…\na\nb", "b\na", false},
		{"a … b", "a\nb", false},
	} {
		if got := transcript(c.shown).MatchString(squeeze(c.printed)); got != c.matches {
			t.Errorf("%q matches %q: %v", c.shown, c.printed, got)
		}
	}
}
