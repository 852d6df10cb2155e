// Command slowdisk runs servers on mocks of cloud volumes, and prints how many disk writes each operation waits for in a row.
// It needs Linux, root, FUSE, loop devices, losetup and mkfs.ext4.
//
// `make bench-slowdisk ARGS=-h` lists the flags, rows and variants. The exit code is 1 if a run has failed.
package main
