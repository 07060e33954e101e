// Package cgroup reads the limits that Linux's control groups put on this process, as a container or a unit of systemd has them.
//
//	bytes := cgroup.MemoryBytes(os.ReadFile)
//
// It knows versions 1 and 2, mounted below /sys/fs/cgroup. The lowest limit of the process's group and of all groups above it
// counts. A file that cannot be read has no limit, so there is none on other systems.
package cgroup
