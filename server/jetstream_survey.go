package server

import (
	"time"

	"peregrine/internal/seams/survey"
)

// Survey returns all streams and consumers for the metrics and the dashboard. It waits for the shards.
func (m streamMonitor) Survey() *survey.JetStream {
	js := m.j.js.Survey()
	names := make(map[string]string, len(js.Accounts))
	for i := range js.Accounts {
		a := &js.Accounts[i]
		a.Name = m.j.srv.tokens.Tag(a.ID)
		names[a.ID] = a.Name
	}
	for i := range js.Streams {
		js.Streams[i].AccountName = names[js.Streams[i].Account]
	}
	return js
}

// Unacknowledged returns up to limit pending messages of a consumer. It waits for the shard.
func (m streamMonitor) Unacknowledged(account, stream, consumer string, limit int) *survey.Pending {
	return m.j.js.Unacknowledged(account, stream, consumer, limit)
}

// SyncInterval returns the time between two fsyncs, or 0 if each acknowledgement waits for one.
func (m streamMonitor) SyncInterval() time.Duration { return m.j.js.Options().SyncInterval }
