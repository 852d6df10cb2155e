// Package sockets keeps the kernel's socket buffers within the memory budget. cgroup v2 charges them to the container.
//
// Each connection may fill two minimal buffers, see memory.Budget.ObserveSockets. Anything larger is a reservation of the class Kernel.
//
// Sending: the writer asks for Room before each write. The kernel's own sizes stay, because SO_SNDBUF would end autotuning and can
// be exceeded by 64 KiB. While half of the pool is free, any socket may grow. The other half is only for bytes that fit into the
// peer's window, so clients that do not read cannot take it. A closed socket keeps its reservation until it is empty.
// No reset empties a Unix socket, so it has no time limit for that.
//
// Receiving: the buffer has a fixed size. It grows while the connection fills it within a second, and the buffers of idle connections
// shrink when the pool is half used. This needs SO_BUF_LOCK of Linux 5.14; older kernels size receive buffers themselves.
//
// # Ownership
//
// Any goroutine may call a Socket, but only one may write at a time, and one may read. Locks are held only for system calls that do
// not wait. A nil Socket has no limits, and is all that other systems or servers without a hard limit have.
//
// # Sources
//
// Linux: socket(7), tcp(7), admin-guide/cgroup-v2.
package sockets
