//go:build unix && !linux

package gnet

// peerClosed is no event of its own, because netpoll.IsErrorEvent covers EV_EOF.
const peerClosed = 0
