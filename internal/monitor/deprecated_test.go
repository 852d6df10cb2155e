//lint:file-ignore SA1019 The tests are about the deprecated fields.

package monitor

import (
	"strings"
	"testing"
)

func TestDeprecatedFieldsAreShown(t *testing.T) {
	m, _ := startMonitor(t, &fakeServer{
		conns: []Conn{{CID: 7, IP: "127.0.0.9", Port: 99, Start: epoch, PendingBytes: 11, Subscriptions: 1,
			Subs: []Sub{{Subject: "a", SID: "1", Msgs: 13}}}},
		more: func(id *Identity) { id.Options, id.Host, id.MaxPayload, id.Tags = nil, "old", 17, []string{"tag"} },
	})
	for path, wanted := range map[string][]string{
		"/connz?subs=detail": {`"cid": 7`, `"ip": "127.0.0.9"`, `"port": 99`, `"start": "2026-05-04`, `"pending_bytes": 11`, `"subscriptions": 1`,
			`"msgs": 13`},
		"/varz": {`"host": "old"`, `"max_payload": 17`, `"tag"`},
	} {
		_, body, _ := get(t, m, path)
		for _, want := range wanted {
			if !strings.Contains(body, want) {
				t.Errorf("no %s in %s", want, body)
			}
		}
	}
}
