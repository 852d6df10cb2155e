package server

import (
	"encoding/json"
	"errors"
	"sync/atomic"

	"peregrine/internal/delivery"
)

// These requests of operators change something on the server.

func (s *systemAPI) onReloadRequest(m *delivery.OwnedMessage) {
	s.sys.Respond(m, func() (any, error) { return nil, s.host.options().Program.Reload() })
}

// onKickRequest closes the connection of a client.
func (s *systemAPI) onKickRequest(m *delivery.OwnedMessage) {
	s.onClientRequest(m, s.host.kickLeafNode, func(c *session) error {
		c.close(Kicked)
		return nil
	})
}

var errNoLameDuck = errors.New("client does not support Lame Duck Mode or is not ready to receive the notification")

// onLameDuckRequest asks one client to reconnect elsewhere.
func (s *systemAPI) onLameDuckRequest(m *delivery.OwnedMessage) {
	s.onClientRequest(m, func(uint64) error { return errors.New("no such client id") }, func(c *session) error {
		if !c.sendLameDuck() {
			return errNoLameDuck
		}
		c.debugf("Sending Lame Duck Mode info to client")
		return nil
	})
}

// onClientRequest runs f for the client that the request names, on the client's loop.
// If there is no such client, it answers with the outcome of otherwise.
func (s *systemAPI) onClientRequest(m *delivery.OwnedMessage, otherwise func(id uint64) error, f func(c *session) error) {
	var request struct {
		CID uint64 `json:"cid"`
	}
	if err := json.Unmarshal(m.Payload, &request); err != nil {
		s.log.Errorf("Error unmarshalling kick client request: %v", err)
		return
	}
	s.sys.Respond(m, func() (any, error) {
		var outcome atomic.Pointer[error]
		s.host.onLoops(func(w *worker) {
			w.each(func(c *session) {
				if c.Conn.ID() == request.CID && !c.stage.closing {
					err := f(c)
					outcome.Store(&err)
				}
			})
		})
		if found := outcome.Load(); found != nil {
			return nil, *found
		}
		return nil, otherwise(request.CID)
	})
}
