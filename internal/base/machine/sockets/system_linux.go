package sockets

import (
	"time"

	"golang.org/x/sys/unix"
)

const supported = true

const (
	receiveLock = 2 // a bit of SO_BUF_LOCK
	// segmentMax is the payload of a jumbo frame. The segments of loopback would not fit into a small buffer.
	segmentMax = 8960
)

func setOption(fd, option, value int) bool {
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value) == nil
}

func count(fd int, request uint) int64 {
	n, _ := unix.IoctlGetUint32(fd, request)
	return int64(n)
}

func outputBytes(fd int) int64 { return count(fd, unix.SIOCOUTQ) }
func inputBytes(fd int) int64  { return count(fd, unix.SIOCINQ) }
func hasUnsent(fd int) bool    { return count(fd, unix.SIOCOUTQNSD) > 0 }

// tcpInfo returns zeros for other sockets.
func tcpInfo(fd int) (info unix.TCPInfo, isTCP bool) {
	got, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return *got, err == nil
}

func peerWindow(fd int) int64 {
	info, isTCP := tcpInfo(fd)
	if !isTCP || (info.Snd_wnd == 0 && info.Notsent_bytes == 0 && info.Unacked > 0) { // Linux before 5.4 does not report it
		return 16 << 10
	}
	return int64(info.Snd_wnd)
}

func segmentBytes(fd int) int64 {
	info, _ := tcpInfo(fd)
	return int64(info.Advmss)
}

// roundTrip returns the delay of the path without queues.
func roundTrip(fd int) time.Duration {
	info, _ := tcpInfo(fd)
	return time.Duration(info.Min_rtt) * time.Microsecond
}

// isBroken reports whether a write would fail. SIOCOUTQ does not fall after a reset.
func isBroken(fd int) bool {
	fds := [1]unix.PollFd{{Fd: int32(fd)}}
	n, err := unix.Poll(fds[:], 0)
	return err == nil && n > 0
}

// isReset is isBroken for a socket that is shut down, and may still send.
func isReset(fd int) bool {
	info, _ := tcpInfo(fd)
	return info.State == unix.BPF_TCP_CLOSE
}

func resetAtClose(fd int) {
	_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
}

// keepOpen ends the connection as a close would, and returns a copy of the descriptor.
func keepOpen(fd int) (int, bool) {
	_ = unix.Shutdown(fd, unix.SHUT_RDWR)
	copied, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	return copied, err == nil
}

func isUnix(fd int) bool {
	domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN)
	return domain == unix.AF_UNIX
}

// dropInput empties the receive buffer of a socket that is shut down.
func dropInput(fd int) {
	var scratch [8 << 10]byte
	for {
		if n, _, _ := unix.Recvfrom(fd, scratch[:], unix.MSG_DONTWAIT); n <= 0 {
			return
		}
	}
}

func closeCopy(fd int) { _ = unix.Close(fd) }

// prepareListener leaves the size unlocked. Otherwise the handshake would choose a window scale for this size.
func prepareListener(fd int) {
	if setOption(fd, unix.SO_BUF_LOCK, 0) {
		setOption(fd, unix.SO_RCVBUF, receiveBase/2)
		setOption(fd, unix.SO_BUF_LOCK, 0)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, segmentMax)
	}
}

func receiveBuffer(fd int) int64 {
	size, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	return int64(size)
}

// lockReceiveBuffer ends the autotuning of a TCP socket, and returns the present size.
func lockReceiveBuffer(fd int) (size int64, ok bool) {
	if _, isTCP := tcpInfo(fd); !isTCP || !setOption(fd, unix.SO_BUF_LOCK, receiveLock) {
		return 0, false
	}
	return receiveBuffer(fd), true
}

// setReceiveBuffer returns the size that the kernel has chosen.
func setReceiveBuffer(fd int, size int64) int64 {
	if size > receiveBuffer(fd) {
		widenWindow(fd, size)
	}
	setOption(fd, unix.SO_RCVBUF, int(size/2)) // the kernel doubles it
	if receiveBuffer(fd) < size-1 {            // net.core.rmem_max is often 208 KiB
		widenWindow(fd, size/2)
	}
	return receiveBuffer(fd)
}

// widenWindow uses a low-water mark to raise the largest window and the buffer, as far as autotuning would. SO_RCVBUF does not
// change that window. TCP_WINDOW_CLAMP does, but on some kernels from 5.15 to 6.6 a window that is closed then never opens again.
func widenWindow(fd int, window int64) {
	setOption(fd, unix.SO_BUF_LOCK, 0)
	setOption(fd, unix.SO_RCVLOWAT, int(window))
	setOption(fd, unix.SO_RCVLOWAT, 1)
	setOption(fd, unix.SO_BUF_LOCK, receiveLock)
}
