// Package machine tells how much of the machine this process may use, paces the garbage collector, and gives back memory and CPU time
// that the process does not need.
// With the packages below it, it also hides the differences between systems from all code but loop, vfs and cmd.
//
// # Words
//
// A cgroup is a set of Linux processes with common limits. Containers and systemd units are cgroups. A process is in one
// group of version 2, and in one group of version 1 for each controller. The limits of a group's parents apply too.
//
// # Failure
//
// A file that is missing or cannot be parsed sets no limit.
//
// # Sources
//
// Linux: cgroups(7), proc_pid_mountinfo(5), admin-guide/cgroup-v2 and admin-guide/cgroup-v1/memory. macOS: sysctl(3).
// Windows: CreateFile, FlushFileBuffers, GetProcessTimes, GlobalMemoryStatusEx.
package machine
