package recovery_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

func TestRepairByRootKeepsTheOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("it needs root") //lacking: root
	}
	c := clustertest.Start(t, clustertest.Config{})
	c.StopNode(0)
	store, other := c.Configs[0].Store, t.TempDir()
	if out, err := exec.Command("chown", "-R", "1234", store, other).CombinedOutput(); err != nil {
		t.Skipf("it needs a second user: %s", out) //lacking: other users, as in a user namespace
	}
	filesOfRoot := func(dir string) string {
		found, err := exec.Command("find", dir, "-user", "root").Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(found)
	}
	if _, _, err := recovery.AcceptLoss(t.Context(), store); err != nil || filesOfRoot(store) != "" {
		t.Errorf("%v; root owns:\n%s", err, filesOfRoot(store))
	}

	notes := filepath.Join(store, "notes.txt")
	if err := os.WriteFile(notes, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := recovery.AcceptLoss(t.Context(), store); err != nil || filesOfRoot(store) != notes+"\n" {
		t.Errorf("with a file that is not the store's: %v; root owns:\n%s", err, filesOfRoot(store))
	}

	// A mistyped folder is no store, and its files keep their owners.
	if err := os.WriteFile(filepath.Join(other, "secret"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := recovery.AcceptLoss(t.Context(), other); err == nil || filesOfRoot(other) == "" {
		t.Errorf("in a folder without a store: %v; root owns %q", err, filesOfRoot(other))
	}
}
