package server

import "peregrine/internal/seams/survey"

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
