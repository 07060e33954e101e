package localcluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestQuotaPeriods(t *testing.T) {
	for _, text := range []string{"nr_periods 7\nnr_throttled 5\nthrottled_time 1\n",
		"usage_usec 9\nnr_periods 7\nnr_throttled 5\n"} { // versions 1 and 2
		l := CPULimit{folders: []string{t.TempDir()}}
		if err := os.WriteFile(filepath.Join(l.folders[0], "cpu.stat"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := l.Periods(); err != nil || !slices.Equal(got, []QuotaPeriods{{7, 5}}) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
