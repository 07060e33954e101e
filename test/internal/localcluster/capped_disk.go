package localcluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// cappedDiskBytes is the size of a disk's sparse image.
const cappedDiskBytes = 16 << 30

// CappedDisk is a file system on a loop device, whose bandwidth a control group can limit. Only root may create one,
// on Linux. The zero value is not mounted.
type CappedDisk struct {
	device string // its major and minor number
	group  string // the folder of its control group
	v2     bool   // the version of that group
	undo   []func() error
}

// Mount creates a folder and mounts a new, unlimited disk on it. The disk's image lies beside the folder. Call Remove
// even after an error.
func (d *CappedDisk) Mount(folder string) error {
	image := folder + ".image"
	err := errors.Join(os.Mkdir(folder, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, cappedDiskBytes))
	if err != nil {
		return err
	}
	// Lazy initialization would write to the disk while it is measured.
	_, err = output("mkfs.ext4", "-q", "-N", "20000", "-J", "size=32", "-E", "lazy_itable_init=0", image)
	if err != nil {
		return err
	}
	if _, err := output("mount", "-o", "loop", image, folder); err != nil {
		return err
	}
	d.undo = append(d.undo, func() error {
		_, err := output("umount", folder) // which also frees the loop device
		return err
	})
	if d.device, err = output("mountpoint", "--fs-devno", folder); err != nil {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(folder, "lost+found")), d.chooseGroup(CgroupRoot))
}

// chooseGroup creates a control group in version 2. In version 1, the kernel writes back dirty pages as the root group,
// so the limit must be in that group. It names only this device.
func (d *CappedDisk) chooseGroup(root string) error {
	if d.group = filepath.Join(root, "blkio"); isFolder(d.group) {
		return nil
	}
	d.group, d.v2 = filepath.Join(root, "kiloraft-disk-"+d.device), true
	if err := os.Mkdir(d.group, 0o755); err != nil {
		return err
	}
	d.undo = append(d.undo, func() error { return os.Remove(d.group) })
	return nil
}

// Wrapper returns the command that must run a program for the limit to apply to it. It may be nil.
func (d *CappedDisk) Wrapper() []string {
	if !d.v2 {
		return nil
	}
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(d.group, "cgroup.procs")}
}

// Cap limits reads and writes to a bandwidth each.
func (d *CappedDisk) Cap(bytesPerSecond int) error {
	write := func(name, rule string) error {
		return os.WriteFile(filepath.Join(d.group, name), []byte(d.device+" "+rule), 0o644)
	}
	if d.v2 {
		return write("io.max", fmt.Sprintf("rbps=%d wbps=%[1]d", bytesPerSecond))
	}
	for _, name := range []string{"blkio.throttle.read_bps_device", "blkio.throttle.write_bps_device"} {
		if err := write(name, fmt.Sprint(bytesPerSecond)); err != nil {
			return err
		}
		// The rule would otherwise apply to the next user of the loop device.
		d.undo = append(d.undo, func() error { return write(name, "0") })
	}
	return nil
}

// Remove ends the limit and unmounts the disk. The programs that use it must have ended. It leaves the image.
func (d *CappedDisk) Remove() (err error) {
	for _, undo := range slices.Backward(d.undo) {
		err = errors.Join(err, undo())
	}
	d.undo = nil
	return err
}

// output returns what a command prints. Its error has the command's own words.
func output(name string, args ...string) (string, error) {
	text, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(text))
	}
	return strings.TrimSpace(string(text)), nil
}
