package broker

import "peregrine/codec/mqtt"

// An acknowledgement does not cover clean sessions, and nobody sends their lost messages again. So the broker ends a clean session that
// may have missed a message of QoS 1 or 2. Its client notices that, whereas it cannot notice a gap.

// Missed reports that the host has dropped a message for a target. It may be called whenever Receive may.
func (b *Broker) Missed(pick Pick) {
	if t := b.filters.targets[pick]; t != nil {
		for _, f := range t.members {
			f.session.endIfClean(mqtt.QuotaExceeded, "the server is overloaded, and has dropped a message for the clean session")
		}
	}
}

// RouteRestored reports that a route has replaced a broken one.
func (b *Broker) RouteRestored() {
	for _, s := range b.sortedSessions() {
		for _, f := range s.filters {
			if f.QoS > 0 {
				s.endIfClean(mqtt.UnspecifiedError, "a route was broken, so the clean session may have missed messages")
				break
			}
		}
	}
}

// entryFailed handles an entry that the stream has not stored. A publisher that waits for an answer learns of that itself.
func (w *written) entryFailed(err error) {
	if (w.job.Answer == 0 || w.job.Unstored != nil) && err != errFenced {
		w.session.endIfClean(mqtt.QuotaExceeded, "JetStream has not stored a message for the clean session")
	}
}

func (s *session) endIfClean(code mqtt.Code, reason string) {
	if s.online() && !s.kept() {
		s.conn.close(code, reason)
	}
}
