package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"peregrine/internal/config/grammar"
)

// noPos replaces places in comparisons that ignore them.
var noPos grammar.Pos

func (d *differ) tls() error {
	// Without a TLS block, the timeout counts as two seconds too.
	old, new := TLS{Timeout: 2 * time.Second}, TLS{Timeout: 2 * time.Second}
	if d.old.TLS != nil {
		old = *d.old.TLS
	}
	if d.new.TLS != nil {
		new = *d.new.TLS
	}
	if reflect.DeepEqual(old, new) && (d.old.TLS == nil) == (d.new.TLS == nil) {
		return nil
	}
	if old.Map != new.Map {
		return refuse("tls.verify_and_map", old.Map, new.Map)
	}
	if old.RateLimit != new.RateLimit {
		return refuse("tls.connection_rate_limit", old.RateLimit, new.RateLimit)
	}
	state := "disabled"
	if d.new.TLS != nil {
		state = "enabled"
	}
	d.add("tls", "tls = %s", state)
	if old.Timeout != new.Timeout {
		d.add("tls.timeout", "tls timeout = %v", new.Timeout.Seconds())
	}
	if !slices.Equal(old.PinnedCerts, new.PinnedCerts) {
		d.add("tls.pinned_certs", "%d pinned_certs", len(new.PinnedCerts))
	}
	if old.HandshakeFirst != new.HandshakeFirst {
		d.add("tls.handshake_first", "Client TLS handshake first: %v", new.HandshakeFirst)
	}
	if old.HandshakeFallback != new.HandshakeFallback {
		d.add("tls.handshake_first", "Client TLS handshake first fallback delay: %v", new.HandshakeFallback)
	}
	return nil
}

func (d *differ) cluster() error {
	old, new := Cluster{}, Cluster{}
	if d.old.Cluster != nil {
		old = *d.old.Cluster
	}
	if d.new.Cluster != nil {
		new = *d.new.Cluster
	}
	if old.Host != new.Host {
		return refuse("cluster.host", old.Host, new.Host)
	}
	if old.Port != new.Port {
		return refuse("cluster.port", old.Port, new.Port)
	}
	before := len(d.changes)
	if err := d.inside("cluster", unsupported); err != nil {
		return err
	}
	// One log line covers all options of the cluster except the routes.
	others := slices.ContainsFunc(d.changes[before:], func(c Change) bool { return c.Path != "cluster.routes" })
	if others {
		d.add("cluster", "cluster", nil)
	}
	return nil
}

func (d *differ) leafNode() error {
	if d.old.LeafNode.hasUsers() && !d.new.LeafNode.hasUsers() {
		return errors.New("config reload not supported for leafnodes.authorization: without its last user, other leaf nodes could connect. " +
			"Keep a user, or restart the server")
	}
	before := len(d.changes)
	if err := d.inside("leafnodes", unsupported); err != nil {
		return err
	}
	// remotes compares the remotes one by one, so the change of the whole list
	// is removed.
	d.changes = append(d.changes[:before], slices.DeleteFunc(slices.Clone(d.changes[before:]), func(c Change) bool { return c.Path == "leafnodes.remotes" })...)
	return d.remotes()
}

// remotes compares the servers that this one connects to as a leaf node.
func (d *differ) remotes() error {
	named := func(l *LeafNode) (names []string, all map[string]*LeafRemote) {
		all = make(map[string]*LeafRemote)
		if l != nil {
			for _, m := range l.Remotes {
				names = append(names, m.name())
				all[m.name()] = m
			}
		}
		return names, all
	}
	oldNames, old := named(d.old.LeafNode)
	newNames, new := named(d.new.LeafNode)
	for _, name := range newNames {
		m, was := new[name], old[name]
		if was == nil {
			d.add("leafnodes.remotes", "", nil)
			continue
		}
		if err := d.remote(was, m); err != nil {
			return fmt.Errorf("%w, in the remote %s", err, m)
		}
	}
	for _, name := range oldNames {
		if new[name] == nil {
			d.add("leafnodes.remotes", "LeafNode Remote %s removed", old[name])
		}
	}
	return nil
}

// remote compares a remote that stays.
func (d *differ) remote(old, new *LeafRemote) error {
	a, b := *old, *new
	a.Pos, a.Compression, a.Disabled, a.TLS = b.Pos, b.Compression, b.Disabled, b.TLS
	p, q := LeafProxy{}, LeafProxy{}
	if a.Proxy != nil {
		p = *a.Proxy
	}
	if b.Proxy != nil {
		q = *b.Proxy
	}
	sameProxyTLS := reflect.DeepEqual(p.TLS, q.TLS)
	p.TLS, q.TLS = nil, nil
	if p != q {
		return errors.New("config reload not supported for leafnodes.remotes[].proxy: only its tls block can change")
	}
	a.Proxy = b.Proxy
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	for i := range x.NumField() {
		if !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			return d.refuseRemote(x.Type().Field(i).Name, x.Field(i).Interface(), y.Field(i).Interface())
		}
	}
	if !reflect.DeepEqual(old.Compression, new.Compression) {
		d.add("leafnodes.remotes", fmt.Sprintf("LeafNode Remote %s Compression value is: %v", new, new.Compression), nil)
	}
	if old.Disabled != new.Disabled {
		d.add("leafnodes.remotes", fmt.Sprintf("LeafNode Remote %s Disabled value is: %v", new, new.Disabled), nil)
	}
	if !reflect.DeepEqual(old.TLS, new.TLS) || !sameProxyTLS {
		d.add("leafnodes.remotes", "", nil)
	}
	return nil
}

// refuseRemote returns the error for a changed field of LeafRemote.
func (d *differ) refuseRemote(field string, old, new any) error {
	for _, row := range d.rows {
		if row.owner == "LeafRemote" && row.Use == field && !row.Secret {
			return refuse(row.Path, old, new)
		}
	}
	return refuse("leafnodes.remotes", redacted, redacted)
}

// jetStreamOf returns the block jetstream, or the values without such a block.
func jetStreamOf(o *Options) *JetStream {
	if o.JetStream != nil {
		return o.JetStream
	}
	j := new(JetStream)
	r := &reader{opts: New(), where: make(map[string]grammar.Pos)}
	jetStreamBlock.keys().complete(r, "jetstream", j)
	j.complete(r, o.StoreDir)
	return j
}

func (d *differ) jetStream() error {
	old, new := jetStreamOf(d.old), jetStreamOf(d.new)
	if old.Enabled != new.Enabled {
		d.add("jetstream", "JetStream", nil)
	}
	a, b := *d.old, *d.new
	a.JetStream, b.JetStream = old, new
	in := &differ{old: &a, new: &b, rows: d.rows}
	err := in.inside("jetstream", unsupported)
	if err != nil {
		return err
	}
	for _, c := range in.changes {
		var from, to int64
		switch c.Path {
		case "jetstream.enabled":
			continue
		case "jetstream.max_memory_store":
			from, to = old.MaxMemory, new.MaxMemory
		case "jetstream.max_file_store":
			from, to = old.MaxStore, new.MaxStore
		default:
			d.changes = append(d.changes, c)
			continue
		}
		if !old.Enabled {
			continue
		}
		switch {
		case from != -1 && to > from:
			key := "max_mem_store"
			if c.Path == "jetstream.max_file_store" {
				key = "max_file_store"
			}
			d.add(c.Path, "JetStream "+key+" = %s", inUnits(to))
		case from != -1 && to == -1 && !new.Enabled:
		case from != -1 && to == -1:
			return errors.New("config reload not supported for jetstream max memory and max store")
		case from == -1:
			return errors.New("config reload not supported for jetstream dynamic max memory and store")
		default:
			return errors.New("config reload not supported for decreasing jetstream max memory and store")
		}
	}
	return nil
}

// inUnits formats a number of bytes in the largest unit of which there is at
// least one.
func inUnits(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	amount, unit := float64(n), -1
	for amount >= 1024 {
		amount /= 1024
		unit++
	}
	return fmt.Sprintf("%.2f %cB", amount, "KMGTPE"[unit])
}

func (d *differ) storeDir() error {
	if d.old.StoreDir == d.new.StoreDir || !jetStreamOf(d.old).Enabled {
		return nil
	}
	switch {
	case d.new.StoreDir != "":
		return errors.New("config reload not supported for jetstream storage directory")
	case jetStreamOf(d.new).Enabled:
		return errors.New("config reload not supported for jetstream storage dir")
	}
	return nil
}
