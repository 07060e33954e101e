package dropin

import (
	"fmt"
	"strings"
	"testing"
)

func TestFlagsOfHistory(t *testing.T) {
	t.Chdir(t.TempDir())
	const retention, revision = "--auto-compaction-retention=", " --auto-compaction-mode=revision"
	for args, want := range map[string]string{
		"":                             "off 0",
		revision:                       "off 0",
		retention + "0s":               "off 0",
		retention + "8":                "8h 0",
		retention + "1ms":              "1s 0",
		retention + "99999999999":      "3650d 0",
		retention + "1000" + revision:  "1000 revisions 0",
		retention + "1s" + revision:    "1000000000 revisions 0",
		retention + "soon":             "auto-compaction-retention",
		"--auto-compaction-mode=daily": "auto-compaction-mode",
		"--quota-backend-bytes=4096":   "off 4096",
		"--quota-backend-bytes=-1":     "off 9223372036854775807",
		"--quota-backend-bytes=8GB":    "quota-backend-bytes",
	} {
		n, err := translate(args)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(n.Config.Member.Compaction, n.Config.Member.QuotaBytes)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}
