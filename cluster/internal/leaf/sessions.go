package leaf

import (
	"cmp"
	"slices"
	"strings"
)

// The traffic of MQTT sessions contains messages of all subjects, so a link with restrictions gets it only if the servers can share
// their sessions. Then the other server can also read the streams of the sessions through the API.

// readSessions is a request that reads the queues of MQTT sessions, without the prefix of the API.
const readSessions = "STREAM.MSG.GET.$MQTT_msgs"

// sharesSessions reports whether a link with restrictions gets the traffic of MQTT sessions. domain is that of the other server.
func (n *Nodes) sharesSessions(j *session, domain string) bool {
	o := n.o()
	namesMQTT := func(entry string) bool { return strings.HasPrefix(entry, "$MQTT.") }
	if slices.ContainsFunc(j.rules.own.Permissions().Publish.Allow, namesMQTT) {
		return true
	}
	home := cmp.Or(o.SessionDomain, o.Self.Domain) // of the streams
	apiCrosses := n.deniedStreamSubjects(j.acc, j.answer) == nil
	storedElsewhere := !o.Self.JetStream || home != o.Self.Domain || apiCrosses
	if storedElsewhere && (!j.hub || (home != "" && home == domain)) { // the link may lead to the streams
		return true
	}
	return (apiCrosses && j.rules.admits([]byte("$JS.API."+readSessions))) ||
		(home != "" && j.rules.admits([]byte("$JS."+home+".API."+readSessions)))
}
