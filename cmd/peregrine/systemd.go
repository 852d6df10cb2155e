package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// reloadSocketVariable names a Unix socket on which each connection requests a reload, and gets its result. A signal has no
// result, so `systemctl reload` could not fail with it. The systemd unit sets the variable for the server and for --signal.
const reloadSocketVariable = "PEREGRINE_RELOAD_SOCKET"

// reloadSucceeded is the result of a successful reload on that socket. Any other text is an error.
const reloadSucceeded = "reloaded"

// notify sends a state to systemd. Without systemd it does nothing.
func (p *process) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		p.log.Warnf("Can't notify systemd: %v", err)
	}
}

// announceReady tells systemd that the server accepts clients.
func (p *process) announceReady() {
	if path := os.Getenv(reloadSocketVariable); path != "" {
		_ = os.Remove(path) // a killed server leaves its socket behind
		if listener, err := net.Listen("unix", path); err != nil {
			p.log.Errorf("Can't listen for requests to reload: %v", err)
		} else {
			go p.serveReloads(listener)
		}
	}
	p.notify(daemon.SdNotifyReady)
	if limit, err := daemon.SdWatchdogEnabled(false); err != nil {
		p.log.Warnf("Can't read the settings of systemd's watchdog: %v", err)
	} else if limit > 0 {
		go p.feedWatchdog(limit / 4)
	}
}

// announceReload tells systemd that a reload begins. The result tells it that the reload has ended.
func (p *process) announceReload() (end func()) {
	p.notify(daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec())
	return func() { p.notify(daemon.SdNotifyReady) }
}

// limitStop returns a channel for the end of the time that a stop may take. It asks systemd to wait a little longer, because the
// unit's timeout suits only the default configuration.
func (p *process) limitStop(limit time.Duration) <-chan time.Time {
	go p.notify(fmt.Sprint("EXTEND_TIMEOUT_USEC=", (limit + time.Second).Microseconds())) // a full socket must not hold the caller
	return time.After(limit)
}

// feedWatchdog keeps systemd from killing the process, unless an event loop, a shard or a disk makes no progress.
func (p *process) feedWatchdog(period time.Duration) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		select {
		case <-p.stopped:
			return
		case <-ticker.C:
			if len(p.server.Stuck()) == 0 {
				p.notify(daemon.SdNotifyWatchdog)
			}
		}
	}
}

// serveReloads answers the connections of the reload socket, one at a time, until the server has stopped.
func (p *process) serveReloads(listener net.Listener) {
	go func() {
		<-p.stopped
		listener.Close()
	}()
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // for example for lack of descriptors
			time.Sleep(time.Second)
			continue
		}
		result := reloadSucceeded
		if err := p.Reload(); err != nil {
			p.log.Errorf("Failed to reload server configuration: %s", err)
			result = err.Error()
		}
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, _ = io.WriteString(conn, result) // the caller may have gone
		conn.Close()
	}
}
