package forward

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/entry/endpoint"
)

// The creation, update and deletion of a stream get a number, by which a meta leader recognises an attempt that has had its
// effect. So they can be sent again when their answer is lost.

// repeatTime bounds the age of a request that is sent again. The meta group remembers the answers for a minute.
const repeatTime = 30 * time.Second

// changesStream reports whether the request creates, updates or deletes a stream.
func (q *request) changesStream() bool {
	name, ok := strings.CutPrefix(q.Subject, "$JS.API.STREAM.")
	name, _, _ = strings.Cut(name, ".")
	return ok && q.queue.key.role == endpoint.MetaLeader && (name == "CREATE" || name == "UPDATE" || name == "DELETE")
}

// mayRepeat reports whether a request whose answer is lost may be sent again.
func (q *request) mayRepeat() bool {
	return (q.Number != 0 || q.createsNamedEphemeral()) && q.queue.router.now-q.arrived < repeatTime
}

// createsNamedEphemeral reports whether the request creates a consumer with a name that is not durable, as ordered consumers, watchers
// and reads of objects do. A second attempt finds the consumer of the first one. A request for a durable consumer is not repeated,
// because it could undo another client's update or deletion.
func (q *request) createsNamedEphemeral() bool {
	if !strings.HasPrefix(q.Subject, "$JS.API.CONSUMER.CREATE.") || len(q.Args) < 2 {
		return false
	}
	var body struct {
		Action string
		Config struct {
			Durable string `json:"durable_name"`
		}
	}
	return json.Unmarshal(q.Body, &body) == nil && body.Config.Durable == "" && body.Action != "update"
}

// overtakes reports whether a request to a server could pass an earlier one, which a former leader has and may lose.
func (l *queue) overtakes(server peers.ServerID) bool {
	return slices.ContainsFunc(l.sent, func(q *request) bool { return q.Number != 0 && q.attempt.server != server })
}
