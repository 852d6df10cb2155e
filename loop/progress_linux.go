package loop

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	tcpRTOMax = 44 // TCP_RTO_MAX_MS
	// These are in milliseconds. The last two are the defaults of Linux.
	limitedRTO, usualRTO, usualTimeout = 1000, 120_000, 924_600
)

// limitBackoff must not shorten the life of the connection. Linux derives that time from the longest pause between retransmissions,
// unless it is set, and gives up after 15 window probes at any pace.
func limitBackoff(fd int, on bool) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return
	}
	if !on || info.Unacked == 0 || info.Snd_wnd == 0 || info.Rtt/1000 > limitedRTO/2 {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, tcpRTOMax, usualRTO)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 0)
		return
	}
	if unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, usualTimeout) == nil {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, tcpRTOMax, limitedRTO) // an older kernel keeps its backoff
	}
}

// retransmissions uses a raw system call, because an ordinary one would wake the runtime's monitor thread on an idle server.
func retransmissions(fd int) uint32 {
	var info unix.TCPInfo
	size := uint32(unix.SizeofTCPInfo)
	_, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_TCP, unix.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0
	}
	return info.Total_retrans
}
