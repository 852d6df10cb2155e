package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"peregrine/internal/assembly"
	"peregrine/internal/base/machine/systemlog"
	"peregrine/internal/config"
)

// This file finds the errors that a start meets only when it opens its ports and files.

// listenAddress is the address of one listener. kind names its users in messages.
type listenAddress struct {
	kind, host string
	port       int
}

func listenAddresses(o *config.Options) []listenAddress {
	all := []listenAddress{
		{"clients", o.Host, o.Port}, {"monitoring", o.HTTPHost, o.HTTPPort}, {"monitoring", o.HTTPHost, o.HTTPSPort},
		{"profiling", profilerHost, o.ProfPort},
	}
	if w := o.WebSocket; w != nil {
		all = append(all, listenAddress{"WebSocket", w.Host, w.Port})
	}
	if m := o.MQTT; m != nil {
		all = append(all, listenAddress{"MQTT", m.Host, m.Port})
	}
	if h := o.Peregrine.HTTPAPI; h != nil {
		all = append(all, listenAddress{"the HTTP API", h.Host, h.Port})
	}
	if c := o.Cluster; c != nil {
		all = append(all, listenAddress{"routes", c.Host, c.Port})
	}
	if g := o.Gateway; g != nil {
		all = append(all, listenAddress{"gateways", g.Host, g.Port})
	}
	if l := o.LeafNode; l != nil {
		all = append(all, listenAddress{"leaf nodes", l.Host, l.Port})
	}
	return slices.DeleteFunc(all, func(a listenAddress) bool { return a.port == 0 })
}

// checkPorts returns an error if a listener has no valid host, or the port of another one.
func checkPorts(o *config.Options) error {
	name := regexp.MustCompile(`^([\w.-]*[A-Za-z][\w.-]*|\d*)$`)
	everywhere := []string{"", "0.0.0.0", "::"}
	all := listenAddresses(o)
	for i, a := range all {
		if _, err := netip.ParseAddr(a.host); err != nil && !name.MatchString(a.host) {
			return fmt.Errorf("the host %q for %s is neither an address nor a name", a.host, a.kind)
		}
		for _, b := range all[:i] {
			overlap := a.host == b.host || slices.Contains(everywhere, a.host) || slices.Contains(everywhere, b.host)
			if a.port > 0 && a.port == b.port && overlap {
				return fmt.Errorf("port %d is that of %s and of %s", a.port, b.kind, a.kind)
			}
		}
	}
	return nil
}

// checkPaths returns an error if the server could not create its files. Permissions do not count, because the server may run as
// another user.
func checkPaths(o *config.Options) error {
	for _, file := range []struct{ key, path string }{{"log_file", o.LogFile}, {"pid_file", o.PidFile}} {
		if file.path == "" {
			continue
		}
		if info, err := os.Stat(file.path); err == nil && info.IsDir() {
			return fmt.Errorf("%s %s is a folder", file.key, file.path)
		}
		folder := filepath.Dir(file.path)
		if info, err := os.Stat(folder); !errors.Is(err, fs.ErrPermission) && (err != nil || !info.IsDir()) {
			return fmt.Errorf("%s %s: there is no folder %s", file.key, file.path, folder)
		}
	}
	if o.LogFile == "" && o.RemoteSyslog != "" {
		if err := systemlog.CheckRemote(o.RemoteSyslog); err != nil {
			return fmt.Errorf("remote_syslog: %w", err)
		}
	}
	js := assembly.JetStreamOptions(o)
	if js == nil {
		return nil
	}
	for path := js.Dir; path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && !info.IsDir() {
			return fmt.Errorf("store_dir %s: %s is not a folder", js.Dir, path)
		}
	}
	return js.CheckKey()
}
