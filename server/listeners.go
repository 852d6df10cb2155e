package server

import (
	"fmt"
	"time"

	"peregrine/account"
	"peregrine/internal/config"
	"peregrine/internal/delivery"
	"peregrine/server/internal/listener"
)

// listenerTable has all listeners for clients. The server goes through them in this order; at the start, by rank first.
var listenerTable = []listenerSpec{
	{name: "Client", create: newNATSListener, settings: natsSettings, order: startsLast},
	{name: "Websocket", create: newWebSocketListener, settings: webSocketSettings, complete: completeWebSocket, order: startsBeforeLinks},
	{name: "MQTT", create: newMQTTListener, settings: mqttSettings, complete: completeMQTT, checkReload: checkMQTTReload},
	{name: "HTTP", create: newHTTPListener, settings: httpSettings, complete: completeHTTP, checkReload: checkHTTPReload,
		adaptTLS: adaptHTTPTLS},
}

// listenerSpec ties a listener to its block of Options. Its functions also run if the options turn the listener off.
type listenerSpec struct {
	name     string // in log lines about TLS
	create   func(*endpoint) listener.Listener
	settings func(*Options) clientSettings // also runs on loops

	// The rest is optional.
	order       startOrder
	complete    func(*Options) error               // replaces the block by a checked copy with defaults
	checkReload func(before, after *Options) error // refuses changes that need a restart
	adaptTLS    func(*listenerTLS)                 // changes a new state of TLS before its first use
}

// startOrder is the place of a listener in Server.startParts.
type startOrder uint8

const (
	startsAfterLinks  startOrder = iota
	startsBeforeLinks            // other servers connect to its port, too
	startsLast                   // its open port is the sign that the server is up
)

// clientSettings are the options that the server applies to the sessions of one listener.
type clientSettings struct {
	tls              *TLSOptions        // nil is without
	directory        *account.Directory // the users that may log in
	authTimeout      time.Duration      // 0 is the server's
	anonymousTimeout time.Duration      // for a login that needs no credentials; 0 is authTimeout
	pingInterval     time.Duration      // 0 is the server's
}

// endpoint is a row of listenerTable in one server. It implements listener.Host. Its fields are fixed by New.
type endpoint struct {
	spec     listenerSpec
	srv      *Server
	listener listener.Listener
	tls      *tlsSlot
}

func (s *Server) createListeners() {
	for _, spec := range listenerTable {
		e := &endpoint{spec: spec, srv: s, tls: s.tls.addListener(spec)}
		e.listener = spec.create(e)
		s.endpoints = append(s.endpoints, e)
	}
}

// listenerOf returns the listener of type L, for its address or its counters.
func listenerOf[L listener.Listener](s *Server) L {
	for _, e := range s.endpoints {
		if l, ok := e.listener.(L); ok {
			return l
		}
	}
	panic("server: a listener is missing from listenerTable")
}

// startStep returns a function that calls step for the listeners of one rank, up to the first error.
func (s *Server) startStep(step func(listener.Listener) error, order startOrder) func() error {
	return func() error {
		for _, e := range s.endpoints {
			if e.spec.order != order {
				continue
			}
			if err := step(e.listener); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s *Server) eachListener(step func(listener.Listener)) {
	for _, e := range s.endpoints {
		step(e.listener)
	}
}

// reloadListeners applies new options. The sessions have been reviewed already.
func (s *Server) reloadListeners(before, after *Options) {
	for _, e := range s.endpoints {
		e.recheckPeers(e.spec.settings(before).tls, e.spec.settings(after).tls)
	}
	s.eachListener(func(l listener.Listener) { l.Reload(before.Directory, after.Directory) })
}

// ofClient reports whether sub belongs to a client of any protocol.
func (s *Server) ofClient(sub *delivery.Subscription) bool {
	if sub.Client != nil {
		return true
	}
	for _, e := range s.endpoints {
		if l, ok := e.listener.(listener.SubscriptionOwner); ok && l.Owns(sub) {
			return true
		}
	}
	return false
}

func (o *Options) completeListeners() error {
	for _, spec := range listenerTable {
		if spec.complete == nil {
			continue
		}
		if err := spec.complete(o); err != nil {
			return err
		}
	}
	return nil
}

func checkListenersReload(before, after *Options) error {
	for _, spec := range listenerTable {
		if spec.checkReload == nil {
			continue
		}
		if err := spec.checkReload(before, after); err != nil {
			return err
		}
	}
	return nil
}

// checkBlockReload returns an error if a block of options comes or goes, or for its first option that cannot change.
func checkBlockReload[B any](name string, before, after *B) error {
	switch {
	case (before == nil) != (after == nil):
		return fmt.Errorf("config reload not supported for %s: old=%v, new=%v", name, before != nil, after != nil)
	case before == nil:
		return nil
	}
	return config.CheckReload(before, after)
}
