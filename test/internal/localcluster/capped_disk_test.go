package localcluster

import (
	"os"
	"path/filepath"
	"testing"
)

func expectFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v; want %q", path, got, err, want)
	}
}

func cappedIn(t *testing.T, root string) *CappedDisk {
	t.Helper()
	d := &CappedDisk{device: "7:3"}
	if err := d.chooseGroup(root); err != nil {
		t.Fatal(err)
	}
	if err := d.Cap(1000); err != nil {
		t.Fatal(err)
	}
	return d
}

func TestCapInCgroupV1EndsWithTheDisk(t *testing.T) {
	root := t.TempDir()
	if err := os.Mkdir(filepath.Join(root, "blkio"), 0o700); err != nil {
		t.Fatal(err)
	}
	d := cappedIn(t, root)
	reads, writes := root+"/blkio/blkio.throttle.read_bps_device", root+"/blkio/blkio.throttle.write_bps_device"
	expectFile(t, reads, "7:3 1000")
	expectFile(t, writes, "7:3 1000")
	if err := d.Remove(); err != nil {
		t.Fatal(err)
	}
	expectFile(t, reads, "7:3 0")
	expectFile(t, writes, "7:3 0")
}

func TestCapInCgroupV2AppliesToTheWrappedProgram(t *testing.T) {
	root := t.TempDir()
	wrapper := cappedIn(t, root).Wrapper()
	expectFile(t, root+"/kiloraft-disk-7:3/io.max", "7:3 rbps=1000 wbps=1000")
	process, err := output(wrapper[0], append(wrapper[1:], "sh", "-c", "echo $$")...)
	if err != nil {
		t.Fatal(err)
	}
	expectFile(t, root+"/kiloraft-disk-7:3/cgroup.procs", process+"\n")
}
