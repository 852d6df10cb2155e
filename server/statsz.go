package server

import (
	"net/http"
	"time"

	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// statsEventOf is the subject of a server's statistics.
const statsEventOf = "$SYS.SERVER.%s.STATSZ"

// The interval of these events: short after the start, then longer.
const (
	statsIntervalMin = 250 * time.Millisecond
	statsIntervalMax = 10 * time.Second
)

// serverStats is the event with a server's statistics.
type serverStats struct {
	Server *system.ServerInfo `json:"server"`
	Stats  any                `json:"statsz"`
}

func (s *systemAPI) serverStats(i *system.ServerInfo) any {
	stats, err := s.host.options().Program.Answer("STATSZ", "", nil)
	if err != nil {
		s.log.Errorf("Error counting for a system message: %v", err)
	}
	return &serverStats{i, stats}
}

// repeatStats publishes the statistics regularly, if anybody listens. It stops when the
// server becomes a lame duck, because other servers place streams on servers that
// publish statistics.
func (s *systemAPI) repeatStats() {
	if s.host.options().Program == nil {
		return
	}
	subject := system.Subject(statsEventOf, s.id)
	for interval := statsIntervalMin; pause(interval, s.quit); interval = min(2*interval, statsIntervalMax) {
		if s.host.InLameDuck() {
			return
		}
		if sys := s.host.systemAccount(); system.Hears(sys, subject) {
			s.sys.Tell(sys, subject, s.serverStats)
		}
	}
}

// onStatsRequest answers with the statistics. Without a reply subject it publishes them
// as an event.
func (s *systemAPI) onStatsRequest(m *delivery.OwnedMessage) {
	to := m.Reply
	if to == "" {
		to = system.Subject(statsEventOf, s.id)
	}
	if asked, err := s.sys.Concerns(m.Payload); err != nil {
		s.sys.TellAsker(m.Account, to, func(i *system.ServerInfo) any {
			return &system.Envelope{Server: i, Error: &system.Problem{Code: http.StatusBadRequest, Description: err.Error()}}
		})
	} else if asked {
		s.sys.TellAsker(m.Account, to, s.serverStats)
	}
}
