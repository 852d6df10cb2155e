package gnet

import "golang.org/x/sys/unix"

// peerClosed is the event for a socket whose peer sends no more.
const peerClosed = unix.EPOLLRDHUP
